// Builds the elements that the pages share, and formats numbers. Text always becomes text nodes, never markup.
import {escapeKey} from './api.js';

const present = children => children.flat(Infinity).filter(child => child || child === 0);

function setUp(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) element.addEventListener(name.slice(2), value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...present(children));
  return element;
}

// Creates an element: h('a.mono', {href}, 'text'). The attributes are optional, and missing children are skipped.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  return setUp(document.createElement(tag), {class: classes.join(' ') || undefined, ...attributes}, children);
}

const svg = (tag, attributes, ...children) =>
  setUp(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

// Replaces an element's content, and keeps the focus and the scroll positions. Equal content isn't touched, so that
// selected text stays selected.
export function fill(element, ...children) {
  const next = setUp(element.cloneNode(), {}, children);
  if (next.isEqualNode(element)) return;
  const controls = () => [...element.querySelectorAll('a, button, [tabindex]')];
  const focused = document.activeElement;
  const position = controls().indexOf(focused);
  const offsets = [...element.querySelectorAll('.scroll')].map(box => box.scrollLeft);
  element.replaceChildren(...next.childNodes);
  element.querySelectorAll('.scroll').forEach((box, i) => box.scrollTo(offsets[i] ?? 0, 0));
  if (position >= 0)
    (controls().find(c => c.isEqualNode(focused)) ?? controls()[position])?.focus({preventScroll: true});
}

// --- formats ---

export const count = (value = 0) => Number(value).toLocaleString('en');
export const plural = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? '' : 's'}`;
export const rate = value => value.toLocaleString('en', {maximumFractionDigits: value < 10 ? 1 : 0});
export const hexId = id => BigInt(id).toString(16);

function scaled(value, units) {
  const rounded = Number(Number(value).toPrecision(3));
  return rounded >= 1000 && units.length > 1 ? scaled(rounded / 1000, units.slice(1)) : `${rounded} ${units[0]}`;
}
export const size = (bytes = 0) => scaled(Math.round(bytes), ['B', 'kB', 'MB', 'GB', 'TB']);
export const latency = microseconds => scaled(microseconds, ['µs', 'ms', 's']);

export function duration(seconds) {
  const [length, unit] = [
    [86400, 'days'],
    [3600, 'h'],
    [60, 'min'],
  ].find(([n]) => seconds >= 2 * n) ?? [1, 's'];
  return `${count(Math.round(seconds / length))} ${unit}`;
}

export const timeAgo = ms => new Date(Date.now() - ms).toLocaleTimeString('en-GB');
export const bytesOf = usage => Number(usage.live_bytes ?? 0) + Number(usage.history_bytes ?? 0);

// --- parts of pages ---

export const folderOf = key => key.slice(0, key.lastIndexOf('/') + 1);
export const keyLink = key => h('a.mono', {href: address('keys', {prefix: folderOf(key), key})}, escapeKey(key));
export const leaseLink = id => h('a.mono', {href: address('leases', {id: hexId(id)})}, hexId(id));

export function breadcrumbs(page, prefix) {
  const parts = [...prefix.matchAll(/^\/?[^/]+\/?|[^/]*\/|[^/]+/g)].map(({0: part, index}) =>
    h('a.mono', {href: address(page, {prefix: prefix.slice(0, index + part.length)})}, escapeKey(part)),
  );
  return h('p', h('a', {href: address(page)}, 'All keys'), prefix && ' › ', parts);
}

export function address(page, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return `#${page}${query && '?'}${query}`;
}

// Opens the address, or loads the page again if it is open.
export function go(target) {
  if (location.hash === target) dispatchEvent(new Event('hashchange'));
  else location.hash = target;
}

export const badge = (tone, text) => h(`span.badge.${tone}`, text);
export const empty = text => h('p.empty', text);
export const heading = (title, text, ...beside) => h('div', h('div.row', h('h1', title), beside), h('p.muted', text));
export const card = (title, ...content) => h('section.card', h('h2', title), content);
export const notice = (tone, title, text, command) =>
  h(`section.notice.${tone}`, h('h2', title), h('p', text), command && h('pre', command));
export const field = (label, attributes) =>
  h('label', label, h('input', {autocapitalize: 'off', autocomplete: 'off', spellcheck: 'false', ...attributes}));

// `submit` gets the values of the fields by name.
export function form(selector, submit, ...content) {
  const onsubmit = event => {
    event.preventDefault();
    submit(Object.fromEntries(new FormData(event.target)));
  };
  return h(selector, {onsubmit}, content);
}

export function bar(fraction) {
  const filled = h('span');
  filled.style.width = `${Math.min(100, Math.ceil(100 * fraction || 0))}%`;
  return h('span.bar', filled);
}

// A column has a `title` and a function `cell` of a row. It may have CSS `classes`, and be the one that is `sorted`.
export function table(label, columns, rows, textIfEmpty) {
  if (rows.length === 0) return empty(textIfEmpty);
  const titles = columns.map(c =>
    h('th', {scope: 'col', class: c.classes, 'aria-sort': c.sorted && 'descending'}, c.title),
  );
  const lines = rows.map(row =>
    h(
      'tr',
      columns.map(c => h('td', {class: c.classes}, c.cell(row))),
    ),
  );
  return h(
    'div.scroll',
    {tabindex: 0, role: 'region', 'aria-label': label},
    h('table', h('thead', h('tr', titles)), h('tbody', lines)),
  );
}

// --- plots ---

const PLOT = {left: 54, top: 8, bottom: 146, labels: 164};

// Returns a round number that is at least `value`, and whose half is round, too.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].find(n => n * power >= value) * power;
}

// Draws the samples of the last minutes as lines. The pointer or the arrow keys choose the one in the legend.
export class Plot {
  #series;
  #format;
  #minutes;
  #samples = [];
  #cursorMs = null; // age of the chosen sample
  #legend = h('div.row.legend');
  #image;

  // A series has a `name`, a `tone`, and a function `value` of a sample, which returns undefined for a gap.
  constructor(title, format, series, minutes = 5) {
    this.#minutes = minutes;
    this.#series = series;
    this.#format = format;
    this.#image = svg('svg', {
      class: 'plot',
      role: 'img',
      tabindex: 0,
      'aria-label': `${title} over time. The arrow keys show earlier values.`,
      onpointermove: event => this.#point(((this.#right - event.offsetX) / (this.#right - PLOT.left)) * this.#spanMs),
      onpointerleave: () => this.#point(null),
      onblur: () => this.#point(null),
      onkeydown: event => {
        const step = {ArrowLeft: 200, ArrowRight: -200}[event.key] * this.#minutes;
        if (step) this.#point(Math.min(this.#spanMs, Math.max(0, this.#cursorMs + step)));
      },
    });
    this.element = card(title, this.#legend, this.#image);
    new ResizeObserver(() => this.#draw()).observe(this.element);
  }

  show(samples, series = this.#series) {
    this.#series = series;
    this.#samples = samples.map(sample => ({age_ms: 0, ...sample}));
    this.#draw();
  }

  get #right() {
    return this.#image.clientWidth - 4;
  }
  get #spanMs() {
    return Math.min(this.#minutes, Math.ceil((this.#samples[0]?.age_ms || 1) / 60000)) * 60000;
  }

  #point(ageMs) {
    this.#cursorMs = ageMs;
    this.#draw();
  }

  #draw() {
    const [right, span] = [this.#right, this.#spanMs];
    const samples = this.#samples.filter(sample => sample.age_ms <= span);
    const most = roundUp(Math.max(2, ...this.#series.flatMap(s => samples.map(sample => s.value(sample) ?? 0))));
    const x = ageMs => right - (ageMs / span) * (right - PLOT.left);
    const y = value => PLOT.bottom - (value / most) * (PLOT.bottom - PLOT.top);
    const grid = [0, most / 2, most].map(value => [
      svg('line', {x1: PLOT.left, x2: right, y1: y(value), y2: y(value)}),
      svg('text', {x: PLOT.left - 8, y: y(value) + 4, 'text-anchor': 'end'}, value && this.#format(value)),
    ]);
    const times = [
      svg('text', {x: PLOT.left, y: PLOT.labels}, `${span / 60000} min ago`),
      svg('text', {x: right, y: PLOT.labels, 'text-anchor': 'end'}, 'now'),
    ];
    const lines = this.#series
      .filter(({value}) => samples.some(sample => value(sample) !== undefined))
      .map(({tone, value}) => {
        const steps = samples.map((sample, i) => {
          if (value(sample) === undefined) return '';
          const point = `${x(sample.age_ms).toFixed(1)} ${y(value(sample)).toFixed(1)}`;
          return i > 0 && value(samples[i - 1]) !== undefined ? `L${point}` : `M${point}h1`;
        });
        return svg('path', {class: tone, d: steps.join('')});
      });
    const chosen = samples.findLast(sample => sample.age_ms >= this.#cursorMs) ?? samples[0];
    const pointed = chosen && this.#cursorMs !== null;
    fill(
      this.#image,
      grid,
      times,
      lines,
      pointed &&
        svg('line', {class: 'cursor', x1: x(chosen.age_ms), x2: x(chosen.age_ms), y1: PLOT.top, y2: PLOT.bottom}),
    );
    const legend = this.#series.map(({name, tone, value}) =>
      h(
        'span',
        h(`i.${tone}`),
        `${name} `,
        h('b', chosen && value(chosen) !== undefined ? this.#format(value(chosen)) : '–'),
      ),
    );
    fill(this.#legend, legend, pointed && h('span.muted', `${duration(chosen.age_ms / 1000)} ago`));
  }
}
