// The Space page shows what fills the database, like `holdfastctl du`.
import {call, escapeKey, unescapeKey} from './api.js';
import {
  address,
  badge,
  bar,
  breadcrumbs,
  bytesOf,
  card,
  count,
  field,
  fill,
  folderOf,
  form,
  go,
  h,
  heading,
  keyLink,
  plural,
  size,
  table,
} from './ui.js';

const ROWS = 30;
const MAP_HEIGHT = 320; // as in style.css
const FIELDS = ['keys', 'revisions', 'live_bytes', 'history_bytes'];

const sum = (rows, value) => rows.reduce((total, row) => total + Number(value(row) ?? 0), 0);

function mapTile(row, width, height) {
  const history = h('i');
  history.style.height = `${(100 * (row.history_bytes ?? 0)) / bytesOf(row)}%`;
  const title = `${row.label}: ${size(bytesOf(row))}, of which ${size(row.history_bytes)} is history`;
  const name = 8 * row.label.length < width ? row.label : row.label.replace(/^.*\/(?=.)/, '');
  const hasRoom = width > 60 && height > 40;
  return h('a', {href: row.href, title, tabindex: -1}, history, hasRoom && [h('b', name), h('span', size(bytesOf(row)))]);
}

// Splits the rows into two halves of about the same size, along the longer side.
function treemap(rows, width, height) {
  if (rows.length === 1) return mapTile(rows[0], width, height);
  const total = sum(rows, bytesOf);
  let cut = 1;
  while (sum(rows.slice(0, cut), bytesOf) + bytesOf(rows[cut]) / 2 < total / 2) ++cut;
  const isWide = width > 1.6 * height; // names need width
  const halves = [rows.slice(0, cut), rows.slice(cut)].map(half => {
    const share = sum(half, bytesOf) / total;
    const element = treemap(half, isWide ? width * share : width, isWide ? height : height * share);
    element.style.flexGrow = 100 * share;
    return element;
  });
  return h(isWide ? 'div' : 'div.column', halves);
}

function limitOf(row) {
  if (!row.is_limited) return h('span.muted', '–');
  return [`${size(row.limit_bytes)}${row.only_warns ? ' (warn only)' : ''}`, bar(bytesOf(row) / (row.limit_bytes ?? 0))];
}

function quotaState(rule) {
  if (rule.refuses) return badge('bad', 'Rejecting writes');
  if (rule.is_nearly_full) return badge('warning', 'Nearly full');
  return rule.problem ?? (rule.is_reserved ? 'reserved' : '');
}

const QUOTA_COLUMNS = [
  {title: 'Rule', classes: 'wrap', cell: rule => h('code', rule.pattern)},
  {title: 'Fullest prefix', classes: 'wrap wide-only', cell: rule => h('code', escapeKey(atob(rule.fullest_prefix ?? '')))},
  {title: 'Used', classes: 'number', cell: rule => size(rule.bytes)},
  {title: 'Limit', classes: 'number', cell: rule => limitOf({...rule, is_limited: !(rule.limit_bytes < 0), live_bytes: rule.bytes})},
  {title: 'Rejected', classes: 'number', cell: rule => count(rule.refusals)},
  {title: 'Weight', classes: 'number wide-only', cell: rule => String(rule.weight)},
  {title: 'State', classes: 'wrap', cell: quotaState},
];

export async function spacePage(view) {
  const {prefix = ''} = view.parameters;
  fill(
    view.content,
    heading('Space', 'Database usage by prefix. History is the space that compaction would free.'),
    form(
      'form.row',
      values => go(address('space', {prefix: unescapeKey(values.prefix)})),
      field('Prefix', {name: 'prefix', value: escapeKey(prefix), placeholder: 'All keys'}),
      h('button.primary', 'Refresh'),
    ),
  );
  const usage = await call('holdfast/usage', {prefix: btoa(prefix), depth: prefix ? 1 : 2, rows: ROWS, revised_keys: 10});
  const {total, other_rows, most_revised = [], rules = []} = usage;
  const rows = (usage.rows ?? []).map(row => {
    const name = atob(row.name);
    const isFolder = name.endsWith('/') && name !== prefix;
    const href = isFolder ? address('space', {prefix: name}) : address('keys', {prefix: folderOf(name), key: name});
    return {...row, href, label: escapeKey(name.slice(folderOf(prefix).length) || name)};
  });
  if (other_rows) {
    const rest = FIELDS.map(name => [name, (total[name] ?? 0) - sum(rows, row => row[name])]);
    rows.push({...Object.fromEntries(rest), label: `${count(other_rows)} more`, href: address('keys', {prefix})});
  }
  const numbers = [
    {title: 'Total', classes: 'number', cell: row => size(bytesOf(row))},
    {title: 'Live', classes: 'number wide-only', cell: row => size(row.live_bytes)},
    {title: 'History', classes: 'number', cell: row => size(row.history_bytes)},
    {title: 'Revisions', classes: 'number', cell: row => count(row.revisions)},
  ];
  const columns = [
    {title: 'Prefix or key', classes: 'wrap', cell: row => h('a.mono', {href: row.href}, row.label)},
    ...numbers,
    {title: 'Keys', classes: 'number', cell: row => count(row.keys)},
    {title: 'Limit', classes: 'number', cell: limitOf},
  ];
  const keyColumns = [{title: 'Key', classes: 'wrap', cell: row => keyLink(atob(row.name))}, ...numbers];
  view.content.append(
    h(
      'section.card',
      breadcrumbs('space', prefix),
      h(
        'div.row.legend',
        h('b', `${size(bytesOf(total))} in ${plural(total.keys ?? 0, 'key')}`),
        h('span', h('i.accent'), `Live ${size(total.live_bytes)}`),
        h('span', h('i.second'), `History ${size(total.history_bytes)}`),
        total.is_limited && h('span', 'Limit ', limitOf(total)),
      ),
      rows.length > 0 && h('div.treemap', {'aria-hidden': true}, treemap(rows, view.content.clientWidth, MAP_HEIGHT)),
      table('Prefixes', columns, rows, 'No matching keys.'),
    ),
    card('Quotas', table('Quotas', QUOTA_COLUMNS, rules, 'No quota rules under this prefix on this member.')),
    card('Keys with the most revisions', table('Keys', keyColumns, most_revised, 'No key has more than one revision.')),
  );
}
