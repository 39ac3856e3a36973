// The Keys, Watch, Leases and Access pages. They load large result sets incrementally.
import {
  ApiError,
  call,
  callIfPermitted,
  escapeKey,
  keyRange,
  prefixEnd,
  stream,
  unescapeKey,
  userName,
} from './api.js';
import {
  address,
  badge,
  bar,
  breadcrumbs,
  bytesOf,
  card,
  count,
  duration,
  empty,
  field,
  fill,
  folderOf,
  form,
  go,
  h,
  heading,
  keyLink,
  leaseLink,
  plural,
  size,
  table,
} from './ui.js';
import {valueSummary, Version} from './values.js';

const PAGE_SIZE = 50;
const VERSIONS_PER_PAGE = 5;
const EVENTS_KEPT = 200;

// Loads the first page, and returns a button for the next ones. `load` returns true if there is more.
async function paged(view, title, load) {
  let loading = false;
  const onclick = async () => {
    if (loading) return;
    loading = true;
    await view.attempt(async () => {
      button.hidden = !(await load());
    });
    loading = false;
  };
  const button = h('button', {onclick, hidden: !(await load())}, title);
  return button;
}

// Returns a table of `names`, whose rows `describe` loads one page at a time.
async function pagedTable(view, label, columns, names, describe) {
  const rows = [];
  const box = h('div');
  const more = await paged(view, 'Show more', async () => {
    rows.push(...(await Promise.all(names.slice(rows.length, rows.length + PAGE_SIZE).map(describe))));
    fill(box, table(label, columns, rows, `There are no ${label}.`));
    return rows.length < names.length;
  });
  return [box, more];
}

// --- keys ---

// Returns a page of the keys in [from, to), and where the next page starts. Keys with another slash after `prefix`
// appear as one prefix, whose other keys are skipped. Reads are serializable, so that they work without a leader.
async function listFolder(prefix, from, to) {
  const entries = [];
  while (from !== null && entries.length < PAGE_SIZE) {
    const {kvs = [], more} = await call('kv/range', {
      ...keyRange(from, to),
      limit: PAGE_SIZE,
      keys_only: true,
      serializable: true,
    });
    for (const key of kvs.map(pair => atob(pair.key))) {
      if (key < from) continue;
      const slash = key.indexOf('/', Math.max(prefix.length, 1));
      const name = slash < 0 ? key : key.slice(0, slash + 1);
      entries.push({name, isFolder: slash >= 0});
      from = slash < 0 ? `${key}\0` : prefixEnd(name);
    }
    if (!more || (to !== '\0' && from >= to)) from = null;
  }
  return {entries, next: from};
}

async function keyList(view, select) {
  const {prefix = '', from = prefix, to = prefixEnd(prefix)} = view.parameters;
  const list = h('ul.list');
  const item = ({name, isFolder}) => {
    const text = escapeKey(name.slice(folderOf(prefix).length) || name);
    if (isFolder) {
      const limits = {from: from > name && from, to: to !== '\0' && to < prefixEnd(name) && to};
      const usage = h('span.muted');
      call('holdfast/usage', {prefix: btoa(name)}).then(
        ({total}) => fill(usage, `${plural(total.keys ?? 0, 'key')} · ${size(bytesOf(total))}`),
        () => {}, // the user may read only a part of it
      );
      return [h('a.mono.folder', {href: address('keys', {prefix: name, ...limits})}, text), usage];
    }
    // Keeps the list as it is, with all pages that were loaded.
    const onclick = event => {
      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      history.pushState(null, '', event.target.href);
      list.querySelector('[aria-current]')?.removeAttribute('aria-current');
      event.target.ariaCurrent = true;
      view.attempt(() => select(name));
    };
    const href = address('keys', {...view.parameters, key: name});
    return h('a.mono', {href, onclick, 'aria-current': name === view.parameters.key}, text);
  };
  let next = from;
  const more = await paged(view, 'Show more', async () => {
    const page = await listFolder(prefix, next, to);
    list.append(...page.entries.map(entry => h('li', item(entry))));
    next = page.next;
    return next !== null;
  });
  return list.hasChildNodes() ? [list, more] : empty('No matching keys.');
}

async function readableKeys() {
  const {roles = []} = await call('auth/user/get', {name: userName()});
  const answers = await Promise.all(roles.map(role => call('auth/role/get', {role})));
  const readable = answers.flatMap(({perm = []}) => perm).filter(({permType}) => permType !== 'WRITE');
  const text = readable.length > 0 ? 'You can read only these keys:' : 'You have no read permissions.';
  return [h('p.muted', text), readable.map(permittedRange)];
}

// Finds each earlier version by reading the key just before the revision of the later one.
async function keyHistory(view, key) {
  const versions = h('div.stack');
  let revision = 0n;
  const end = text => {
    versions.append(h('p.muted', text));
    return false;
  };
  const load = async () => {
    for (let i = 0; i < VERSIONS_PER_PAGE; ++i) {
      const {kvs: [pair] = []} = await call('kv/range', {key: btoa(key), revision: `${revision}`, serializable: true});
      if (!pair) return end("This key doesn't exist.");
      versions.append(await new Version(view, pair).load());
      if (pair.version === '1') return end(`The key was created at revision ${count(pair.create_revision)}.`);
      revision = BigInt(pair.mod_revision) - 1n;
    }
    return true;
  };
  const more = await paged(view, 'Show earlier versions', () =>
    load().catch(error => (error.compacted ? end('Earlier versions were compacted.') : Promise.reject(error))),
  );
  return [versions, more];
}

export async function keysPage(view) {
  const {prefix = '', key} = view.parameters;
  const browser = h('section.card');
  let details = h('section.card.wide-only', empty('Choose a key to see its value and history.'));
  const select = async name => {
    const shown = h(
      'section.card.selected',
      h('div.row.spread', h('h2', escapeKey(name)), h('a', {href: address('watch', {key: name})}, 'Watch this key')),
    );
    details.replaceWith(shown);
    details = shown;
    shown.append(...(await keyHistory(view, name)));
    shown.firstChild.scrollIntoView({block: 'nearest'});
  };
  fill(
    view.content,
    heading('Keys', 'Browse the values and history stored on this member.'),
    form(
      'form.row',
      values => go(address('keys', {prefix: unescapeKey(values.prefix)})),
      field('Prefix', {name: 'prefix', value: escapeKey(prefix), placeholder: 'All keys'}),
      h('button.primary', 'Show'),
    ),
    h('div.split', browser, details),
  );
  const list = await keyList(view, select).catch(error =>
    error.denied && userName() ? readableKeys() : Promise.reject(error),
  );
  fill(browser, breadcrumbs('keys', prefix), list);
  if (key) await select(key);
}

// --- watch ---

const EVENT_COLUMNS = [
  {title: 'Received', classes: 'wide-only muted', cell: event => event.time.toLocaleTimeString('en-GB')},
  {title: 'Revision', cell: event => count(event.revision)},
  {title: 'Change', cell: event => badge(...event.change)},
  {title: 'Key', classes: 'wrap long', cell: event => keyLink(event.key)},
  {title: 'Value', classes: 'wrap long', cell: event => h('code', event.value)},
];

function summaryOf({type, kv}) {
  const change =
    type === 'DELETE' ? ['bad', 'deleted'] : kv.version === '1' ? ['good', 'created'] : ['accent', 'changed'];
  const value = valueSummary(atob(kv.key), atob(kv.value ?? ''));
  return {time: new Date(), revision: kv.mod_revision, change, key: atob(kv.key), value};
}

// Passes on all events, until `signal` aborts. After a lost connection, it continues at the next revision.
async function follow(request, signal, onState, onEvents) {
  const after = revision => `${BigInt(revision) + 1n}`;
  const UNAVAILABLE = 14;
  while (!signal.aborted) {
    try {
      for await (const response of stream('watch', {create_request: request}, signal)) {
        if (response.canceled) {
          const compacted = `The revisions before ${response.compact_revision} were compacted.`;
          throw new ApiError({message: response.cancel_reason ?? compacted});
        }
        if (response.created) onState('good', 'Live');
        if (response.header) request.start_revision ??= after(response.header.revision);
        if (!response.events) continue;
        request.start_revision = after(response.events.at(-1).kv.mod_revision);
        onEvents(response.events);
      }
    } catch (error) {
      if (error instanceof ApiError && error.code !== UNAVAILABLE) throw error;
    }
    onState('warning', 'Reconnecting');
    await new Promise(resolve => setTimeout(resolve, 1000));
  }
}

export async function watchPage(view) {
  const {prefix = '', key, revision} = view.parameters;
  const [state, total, list] = [h('span', {role: 'status'}), h('span.muted'), h('div')];
  const events = [];
  let [received, drawn, paused] = [0, -1, false];
  const togglePause = event => {
    paused = !paused;
    event.target.textContent = paused ? 'Resume' : 'Pause';
  };
  const submit = values =>
    go(address('watch', {[key ? 'key' : 'prefix']: unescapeKey(values.keys), revision: values.revision}));
  fill(
    view.content,
    heading('Watch', `Changes as they happen. The newest ${EVENTS_KEPT} are shown.`, state),
    form(
      'form.row',
      submit,
      field(key ? 'Key' : 'Prefix', {name: 'keys', value: escapeKey(key ?? prefix), placeholder: 'All keys'}),
      field('From revision', {name: 'revision', value: revision, type: 'number', min: 1, placeholder: 'Now'}),
      h('button.primary', 'Watch'),
    ),
    h('section.card', h('div.row.spread', total, h('button', {onclick: togglePause}, 'Pause')), list),
  );

  const draw = () => {
    fill(total, plural(received, 'event'));
    if (paused || drawn === received) return;
    drawn = received;
    fill(list, table('Events', EVENT_COLUMNS, events, 'Nothing has changed yet.'));
  };
  const timer = setInterval(draw, 250);
  view.signal.addEventListener('abort', () => clearInterval(timer));
  draw();
  const keys = key ? {key: btoa(key)} : keyRange(prefix, prefixEnd(prefix));
  const showState = (tone, text) => fill(state, badge(tone, text));
  await follow({...keys, start_revision: revision}, view.signal, showState, batch => {
    received += batch.length;
    events.unshift(...batch.slice(-EVENTS_KEPT).map(summaryOf).reverse());
    events.splice(EVENTS_KEPT);
  }).finally(() => showState('plain', 'Stopped'));
}

// --- leases ---

export async function leasesPage(view) {
  const {id} = view.parameters;
  fill(
    view.content,
    heading('Leases', 'When a lease expires, its keys are deleted.'),
    form(
      'form.row',
      values => go(address('leases', values)),
      field('Lease ID (hexadecimal)', {name: 'id', value: id, pattern: '-?[0-9a-fA-F]{1,16}', placeholder: 'All leases'}),
      h('button.primary', 'Refresh'),
    ),
  );
  if (id && !/^-?[0-9a-f]+$/i.test(id)) throw new ApiError({message: `${id} isn't a hexadecimal number.`});
  const ids = id
    ? [id.replace(/\w+/, digits => BigInt(`0x${digits}`))]
    : ((await call('lease/leases')).leases ?? []).map(lease => lease.ID);
  const keysShown = id ? 1000 : 3;
  const keysOf = ({keys = []}) => [
    keys.slice(0, keysShown).map(key => h('div', keyLink(atob(key)))),
    h(
      'span.muted',
      keys.length > keysShown ? `and ${count(keys.length - keysShown)} more` : keys.length === 0 && 'none',
    ),
  ];
  const remaining = ({TTL = 0, grantedTTL}) =>
    grantedTTL ? [`${duration(TTL)} of ${duration(grantedTTL)}`, bar(TTL / grantedTTL)] : badge('plain', 'expired or revoked');
  const columns = [
    {title: 'ID', cell: lease => leaseLink(lease.ID ?? 0)},
    {title: 'Remaining', cell: remaining},
    {title: 'Keys', classes: 'wrap long', cell: keysOf},
  ];
  view.content.append(
    card(
      plural(ids.length, 'lease'),
      await pagedTable(view, 'leases', columns, ids, ID => call('lease/timetolive', {ID, keys: true})),
    ),
  );
}

// --- users and roles ---

function permittedRange(permission) {
  const [from, to] = [atob(permission.key ?? ''), atob(permission.range_end ?? '')];
  const link = (parameters, text) => h('a.mono', {href: address('keys', parameters)}, text);
  if (!to) return keyLink(from);
  if (from <= '\0' && to === '\0') return link({}, 'all keys');
  if (to === prefixEnd(from)) return link({prefix: from}, `${escapeKey(from)}…`);
  return link({from, to}, `from ${escapeKey(from)}${to === '\0' ? '' : ` to before ${escapeKey(to)}`}`);
}

function permissionsOf({perm = []}) {
  const kinds = {READ: 'read', WRITE: 'write', READWRITE: 'read, write'};
  if (perm.length === 0) return h('span.muted', 'none');
  return perm.map(p => h('div.row', permittedRange(p), h('span.muted', kinds[p.permType ?? 'READ'])));
}

export async function accessPage(view) {
  const [status, allUsers, allRoles] = await Promise.all(
    ['auth/status', 'auth/user/list', 'auth/role/list'].map(method => callIfPermitted(method)),
  );
  const {users = []} = allUsers ?? {users: [userName()]};
  const {roles = []} = allRoles ?? (await call('auth/user/get', {name: userName()}));
  const nameColumn = {title: 'Name', cell: row => h('b', row.name)};
  const rolesOf = user => h('div.row', user.roles?.map(role => badge('accent', role)) ?? h('span.muted', 'none'));
  const [userTable, roleTable] = await Promise.all([
    pagedTable(view, 'users', [nameColumn, {title: 'Roles', cell: rolesOf}], users, async name => ({
      name,
      ...(await call('auth/user/get', {name})),
    })),
    pagedTable(
      view,
      'roles',
      [nameColumn, {title: 'Permissions', classes: 'wrap', cell: permissionsOf}],
      roles,
      async name => ({name, ...(await call('auth/role/get', {role: name}))}),
    ),
  ]);
  const head =
    status && !status.enabled
      ? ['Any client that can connect can read and write every key.', badge('warning', 'Authentication is off')]
      : [
          allUsers ? 'Users, roles and permissions.' : 'Listing other users requires the root role.',
          badge('good', 'Authentication is on'),
        ];
  fill(view.content, heading('Access', ...head), h('div.split', card('Users', userTable), card('Roles', roleTable)));
}
