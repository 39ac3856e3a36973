// The Overview and Traffic pages. They work without a leader.
import {call, callIfPermitted, localSession, unescapeKey} from './api.js';
import {Doctor, downSince, findingNotice, LastHour} from './history.js';
import {
  address,
  badge,
  bar,
  card,
  count,
  duration,
  empty,
  fill,
  h,
  heading,
  hexId,
  latency,
  Plot,
  plural,
  rate,
  size,
  table,
} from './ui.js';

const ONLY_ROOT = 'Only users with the root or holdfast:monitor role can see prefixes and clients.';
const doctor = new Doctor();

const nameOf = member => member.name ?? hexId(member.id);
const byName = members => [...members].sort((a, b) => nameOf(a).localeCompare(nameOf(b)));

// The findings are up to five seconds old, so newer signs of trouble also rule out "Healthy".
function healthBadge(findings, status, members) {
  const has = severity => findings.some(finding => finding.severity === severity);
  if (has('critical')) return badge('bad', 'Critical');
  if (has('warning') || doctor.hasProblems) return badge('warning', 'Needs attention');
  if (has('unknown')) return badge('plain', 'Unknown');
  const isSettled = status.leader && !status.errors && members.every(member => member.contact === 'ANSWERS');
  return isSettled ? badge('good', 'Healthy') : badge('plain', 'Checking');
}

function tiles(status, overview, values) {
  const tile = (name, value, ...details) => h('div.card', h('dt', name), h('dd', value), h('dd', details));
  const {members} = overview;
  const leader = members.find(member => member.id === status.leader);
  const voters = members.filter(member => !member.is_learner);
  const isUp = member => member.contact !== 'SILENT';
  const spare = voters.filter(isUp).length - Math.floor(voters.length / 2) - 1;
  const backupAge = values.holdfast_backup_age_seconds;
  const quota = status.dbSizeQuota > 0 && [
    `of ${size(status.dbSizeQuota)}`,
    bar(values.holdfast_server_quota_used_ratio),
  ];
  return h(
    'dl.tiles',
    tile(
      'Members',
      `${members.filter(isUp).length} of ${members.length}`,
      spare < 0 ? 'no quorum' : `tolerates ${plural(spare, 'failure')}`,
    ),
    tile('Leader', leader ? nameOf(leader) : 'none', `term ${count(status.raftTerm)}`),
    tile('Keys', count(values.etcd_debugging_mvcc_keys_total), `revision ${count(status.header.revision)}`),
    tile('Database', size(status.dbSizeInUse), quota || 'no quota'),
    tile(
      'Watchers',
      count(values.etcd_debugging_mvcc_watcher_total),
      `${count(values.etcd_debugging_mvcc_slow_watcher_total)} slow (this member)`,
    ),
    tile('Leases', count(overview.leases), 'in the cluster'),
    backupAge !== undefined &&
      tile(
        'Backup',
        values.holdfast_backup_restorable ? `${duration(Math.round(backupAge))} old` : 'none yet',
        backupAge > 10 * values.holdfast_backup_interval_seconds
          ? badge('warning', 'Behind schedule')
          : 'latest restore point',
      ),
  );
}

function memberTable(status, members) {
  const role = m => (m.id === status.leader ? 'Leader' : m.is_learner ? 'Learner' : 'Follower');
  const states = {ANSWERS: ['good', 'Up'], SILENT: ['bad', 'Unreachable']};
  const version = m => (m.is_holdfast ? `Holdfast, API ${m.version}` : m.version ? `etcd ${m.version}` : '–');
  return table(
    'Members',
    [
      {title: 'Name', cell: m => h('b', nameOf(m))},
      {
        title: 'State',
        cell: m => [badge(...(states[m.contact] ?? ['plain', 'Checking'])), m.down_ms && h('div.muted', `down ${downSince(m)}`)],
      },
      {title: 'Role', cell: role},
      {title: 'ID', classes: 'wide-only', cell: m => h('code', hexId(m.id))},
      {
        title: 'Client URLs',
        classes: 'wide-only wrap',
        cell: m => h('code', m.client_urls?.join(' ') ?? 'never started'),
      },
      {title: 'Version', classes: 'wide-only', cell: version},
      {title: 'Entries behind', classes: 'number', cell: m => (m.is_holdfast ? count(m.entries_behind) : '–')},
    ],
    byName(members),
  );
}

// Shows top.prefixes or top.clients. With `onSort`, the titles are buttons.
function trafficTable(top, by, {order = 'requests', limit, onSort}) {
  const rows = [...(top[by] ?? [])].sort((a, b) => (b[order] ?? 0) - (a[order] ?? 0)).slice(0, limit);
  const perSecond = format => value => format((value * 1000) / top.window_ms);
  const column = (title, name, format, classes = '') => ({
    title: onSort ? h('button', {onclick: () => onSort(name)}, title) : title,
    classes: `number ${onSort ? '' : classes}`,
    sorted: onSort && name === order,
    cell: row => (row[name] ? format(row[name]) : h('span.muted', '–')),
  });
  const name = row =>
    row.name.endsWith('/')
      ? h('a.mono', {href: address('keys', {prefix: unescapeKey(row.name)})}, row.name)
      : h('code', row.name);
  const ownColumns =
    by === 'prefixes'
      ? [column('Leases', 'leases', count, 'wide-only')]
      : [
          column('Grants/s', 'lease_grants', perSecond(rate)),
          column('Renewals/s', 'lease_renewals', perSecond(rate)),
          {title: 'Recent connection', cell: row => h('code', row.example)},
        ];
  return table(
    by,
    [
      {
        title: by === 'prefixes' ? 'Prefix' : 'Client',
        classes: 'wrap name',
        cell: row => [name(row), bar(row[order] / rows[0][order])],
      },
      column('Requests/s', 'requests', perSecond(rate)),
      column('Writes/s', 'writes', perSecond(rate), 'wide-only'),
      column('Errors/s', 'errors', perSecond(rate), 'wide-only'),
      column('Bytes/s', 'bytes', perSecond(size), 'wide-only'),
      column('Median', 'p50_us', latency, 'wide-only'),
      column('p99', 'p99_us', latency),
      column('Watchers', 'watchers', count, 'wide-only'),
      column('Slow', 'slow_watchers', count, 'wide-only'),
      ...ownColumns,
    ],
    rows,
    'No recent requests.',
  );
}

export function overviewPage(view) {
  const perSecond = name => sample => ((sample[name] ?? 0) * 1000) / sample.duration_ms;
  const plots = [
    new Plot('Requests per second', rate, [
      {name: 'Reads', tone: 'accent', value: perSecond('reads')},
      {name: 'Writes', tone: 'second', value: perSecond('writes')},
      {name: 'Errors', tone: 'bad', value: sample => sample.errors && perSecond('errors')(sample)},
    ]),
    new Plot('Latency', latency, [
      {name: 'Median', tone: 'accent', value: sample => sample.p50_us},
      {name: '99th percentile', tone: 'second', value: sample => sample.p99_us},
    ]),
  ];
  const [head, facts, memberCard, prefixCard] = Array.from({length: 4}, () => h('div.stack'));
  const lastHour = new LastHour();
  const plotCards = h(
    'div.stack',
    {hidden: true},
    localSession ? doctor.element : h('p.muted', 'For additional client-side checks, run ', h('code', 'holdfastctl console'), '.'),
    h('h2', 'All members: last hour'),
    lastHour.element,
    h('h2', 'This member: last five minutes'),
    h(
      'div.pair',
      plots.map(plot => plot.element),
    ),
  );
  fill(view.content, head, facts, memberCard, plotCards, prefixCard);

  let polls = 0;
  let seesTraffic = true; // a refusal isn't repeated, because the audit log records each one
  return view.poll(async () => {
    const status = await call('maintenance/status');
    const [overview, hour, top] = await Promise.all([
      call('holdfast/overview'),
      polls++ % 3 === 0 && call('holdfast/history'),
      seesTraffic && callIfPermitted('holdfast/top'),
    ]);
    seesTraffic = Boolean(top);
    if (localSession) doctor.refresh();
    const {members, history = [], metrics, findings = []} = overview;
    const values = Object.fromEntries([...metrics.matchAll(/^(\w+) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]));
    const self = members.find(member => member.id === status.header.member_id) ?? {id: status.header.member_id};
    const text = `Cluster ${hexId(status.header.cluster_id)}, as seen by ${nameOf(self)}.`;
    fill(
      head,
      heading('Overview', text, healthBadge(findings, status, members)),
      findings.map(findingNotice),
    );
    fill(facts, tiles(status, overview, values));
    plotCards.hidden = false;
    for (const plot of plots) plot.show(history);
    if (hour) lastHour.show(hour, byName(members).map(member => ({id: member.id, name: nameOf(member)})));
    fill(memberCard, card('Members', memberTable(status, members)));
    fill(prefixCard, card('Busiest prefixes', top ? trafficTable(top, 'prefixes', {limit: 5}) : empty(ONLY_ROOT)));
  });
}

export async function trafficPage(view) {
  const tables = h('div.stack');
  fill(view.content, heading('Traffic', "This member's requests in the last 5 to 10 seconds."), tables);
  let top = await callIfPermitted('holdfast/top');
  if (!top) return fill(tables, h('div.card', empty(ONLY_ROOT)));
  const orders = {};
  const draw = () =>
    fill(
      tables,
      [
        ['prefixes', 'By prefix'],
        ['clients', 'By client'],
      ].map(([by, title]) => {
        const onSort = order => {
          orders[by] = order;
          draw();
        };
        return card(title, trafficTable(top, by, {order: orders[by], onSort}));
      }),
    );
  return view.poll(async () => {
    top = await call('holdfast/top');
    draw();
  });
}
