// Starts the console: shows the page that the address names, and handles errors, logins, the theme and shortcuts.
import {ApiError, localSession, logIn, logOut, userName} from './api.js';
import {overviewPage, trafficPage} from './cluster.js';
import {accessPage, keysPage, leasesPage, watchPage} from './data.js';
import {runbookPage} from './runbook.js';
import {spacePage} from './space.js';
import {address, field, fill, form, h, heading, notice} from './ui.js';

const PAGES = [
  {name: 'overview', title: 'Overview', show: overviewPage},
  {name: 'traffic', title: 'Traffic', show: trafficPage},
  {name: 'keys', title: 'Keys', show: keysPage},
  {name: 'space', title: 'Space', show: spacePage},
  {name: 'watch', title: 'Watch', show: watchPage},
  {name: 'leases', title: 'Leases', show: leasesPage},
  {name: 'access', title: 'Access', show: accessPage},
];
const RUNBOOK = {name: 'runbook', title: 'Runbook', show: runbookPage}; // findings link to it

const main = document.querySelector('main');
const logoutButton = document.querySelector('#logout');
const themeButton = document.querySelector('#theme');

// One visit of a page. `signal` is aborted when the user leaves; late responses then fill elements that nobody sees.
class View {
  #controller = new AbortController();
  #errors = h('div.stack', {role: 'alert'});
  signal = this.#controller.signal;
  content = h('div.stack');
  element = h('div.stack', this.#errors, this.content);

  constructor(query) {
    this.parameters = Object.fromEntries(new URLSearchParams(query));
  }
  close() {
    this.#controller.abort();
  }

  // Runs `work`, and shows its error. Returns true if there was none.
  async attempt(work) {
    try {
      await work();
      fill(this.#errors);
      return true;
    } catch (error) {
      if (this.signal.aborted) return false;
      if (error.needsLogin && !localSession) showLogin();
      else fill(this.#errors, errorNotice(error));
      return false;
    }
  }

  // Repeats `work` while the page is visible. Data that couldn't be updated are dimmed.
  async poll(work) {
    while (!this.signal.aborted) {
      if (!document.hidden) this.content.classList.toggle('stale', !(await this.attempt(work)));
      await new Promise(resolve => setTimeout(resolve, 2000));
    }
  }
}

function errorNotice(error) {
  if (error.denied) return notice('warning', 'Permission denied', `${userName() ?? 'This user'} has no permission to view this data.`);
  if (error instanceof ApiError) return notice('bad', 'The request failed', error.message);
  console.warn(error);
  return notice('bad', "The member isn't responding", 'What you see may be out of date.', 'holdfastctl doctor');
}

let view;

function showPage() {
  const [name, query] = location.hash.slice(1).split('?');
  const page = [...PAGES, RUNBOOK].find(candidate => candidate.name === name) ?? PAGES[0];
  document.title = `${page.title} · Holdfast`;
  fill(
    document.querySelector('nav'),
    PAGES.map(p => h('a', {href: address(p.name), 'aria-current': p === page && 'page'}, p.title)),
  );
  logoutButton.hidden = Boolean(localSession) || !userName();
  logoutButton.textContent = `Log out ${userName()}`;
  if (view) main.focus({preventScroll: true});
  view?.close();
  view = new View(query);
  main.replaceChildren(view.element);
  view.attempt(() => page.show(view));
}

function showLogin() {
  view.close();
  const reason = userName() ? 'Your session has expired.' : 'This cluster requires authentication.';
  const errors = h('div.stack', {role: 'alert'});
  const submit = ({user, password}) => logIn(user, password).then(showPage, error => fill(errors, errorNotice(error)));
  logOut();
  logoutButton.hidden = true;
  main.replaceChildren(
    form(
      'form.card.login',
      submit,
      heading('Log in', reason),
      errors,
      field('User', {name: 'user', required: true, autocomplete: 'username'}),
      field('Password', {name: 'password', type: 'password', autocomplete: 'current-password'}),
      h('button.primary', 'Log in'),
    ),
  );
  main.querySelector('input').focus();
}

// The theme follows the system until the user chooses the other one.
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');
const systemTheme = () => (systemIsDark.matches ? 'dark' : 'light');

function applyTheme() {
  const theme = localStorage.getItem('theme') ?? systemTheme();
  document.documentElement.dataset.theme = theme;
  themeButton.textContent = theme === 'dark' ? 'Light' : 'Dark';
  themeButton.ariaLabel = `${themeButton.textContent} theme`;
}

function switchTheme() {
  const theme = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark';
  if (theme === systemTheme()) localStorage.removeItem('theme');
  else localStorage.setItem('theme', theme);
  applyTheme();
}

function handleShortcut(event) {
  if (event.key === 'Escape') main.focus({preventScroll: true});
  if (event.target.matches('input') || event.ctrlKey || event.altKey || event.metaKey) return;
  const page = PAGES[Number(event.key) - 1];
  const search = main.querySelector('input');
  if (page) location.hash = address(page.name);
  if (event.key === '/' && search) {
    event.preventDefault();
    search.focus();
    search.select();
  }
}

systemIsDark.addEventListener('change', applyTheme);
themeButton.addEventListener('click', switchTheme);
logoutButton.addEventListener('click', () => {
  logOut();
  showPage();
});
document.querySelector('#skip').addEventListener('click', () => main.focus());
addEventListener('keydown', handleShortcut);
addEventListener('hashchange', showPage);
applyTheme();
showPage();
