// The Overview and Traffic pages. They work without a leader.
import {call, callIfPermitted, localSession, unescapeKey} from './api.js';
import {Doctor, downSince, LastHour} from './history.js';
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
  notice,
  Plot,
  plural,
  rate,
  size,
  table,
} from './ui.js';

// The same limits as in `holdfastctl doctor`.
const ENTRIES_BEHIND = 5000;
const QUOTA_WARNING = 0.8;
const ONLY_ROOT = 'Only users with the role root see prefixes and clients.';
const doctor = new Doctor();

const nameOf = member => member.name ?? hexId(member.id);
const byName = members => [...members].sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
const spaceLink = () => h('a', {href: address('space')}, 'See what fills it');

// Yields the notice() arguments for each problem, worst first. The suggested commands are harmless: only the doctor
// suggests destructive ones, after more thorough checks.
function* problemsOf(status, members, quotaUsed) {
  if (!status.leader) {
    const silent = members
      .filter(member => member.contact === 'SILENT')
      .map(nameOf)
      .sort();
    yield [
      'bad',
      'No leader',
      'Writes fail until a majority of the members can reach each other. ' +
        `${silent.length > 0 ? `Start ${silent.join(' and ')}, or check` : 'Check'} the network.`,
      'holdfastctl doctor',
    ];
  }
  // Status has the alarms as text. The Alarm RPC would need a leader, and would write to the Raft log.
  for (const [, id = '0', alarm] of (status.errors ?? []).join('\n').matchAll(/(?:memberID:(\d+) )?alarm:(\w+)/g)) {
    const member = members.find(candidate => candidate.id === id) ?? {id};
    const title = id === '0' ? `Alarm ${alarm}` : `Alarm ${alarm} on ${nameOf(member)}`;
    if (alarm === 'NOSPACE') {
      yield [
        'bad',
        title,
        ['The database or its disk is full, so writes fail. ', spaceLink(), ', and then how to make room:'],
        'holdfastctl doctor',
      ];
    } else {
      yield ['bad', title, "The members' data differ, so writes fail. Compare them:", 'holdfastctl doctor'];
    }
  }
  for (const member of members) {
    if (member.contact === 'SILENT' && status.leader) {
      yield [
        'warning',
        `${nameOf(member)} doesn't answer`,
        'The cluster tolerates fewer failures. Read its log, and start it again. If that fails:',
        'holdfastctl doctor',
      ];
    } else if (member.entries_behind > ENTRIES_BEHIND) {
      yield [
        'warning',
        `${nameOf(member)} is behind`,
        'Its clients wait. Check its disk and network:',
        'holdfastctl doctor',
      ];
    }
  }
  if (quotaUsed >= QUOTA_WARNING) {
    yield [
      'warning',
      'The database is nearly full',
      ['Writes fail when it is full. ', spaceLink(), ', and then how to make room:'],
      'holdfastctl doctor',
    ];
  }
}

function healthBadge(problems, members) {
  if (problems.some(([tone]) => tone === 'bad')) return badge('bad', 'Writes fail');
  if (problems.length > 0 || doctor.hasProblems) return badge('warning', 'Needs attention');
  return members.every(member => member.contact) ? badge('good', 'Healthy') : badge('plain', 'Checking');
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
      spare < 0 ? 'no majority' : `tolerates ${plural(spare, 'failure')}`,
    ),
    tile('Leader', leader ? nameOf(leader) : 'none', `term ${count(status.raftTerm)}`),
    tile('Keys', count(values.etcd_debugging_mvcc_keys_total), `revision ${count(status.header.revision)}`),
    tile('Database', size(status.dbSizeInUse), quota || 'no quota'),
    tile(
      'Watchers',
      count(values.etcd_debugging_mvcc_watcher_total),
      `here, ${count(values.etcd_debugging_mvcc_slow_watcher_total)} behind`,
    ),
    tile('Leases', count(overview.leases), 'in the cluster'),
    backupAge !== undefined &&
      tile(
        'Backup',
        values.holdfast_backup_restorable ? `${duration(Math.round(backupAge))} old` : 'none yet',
        backupAge > 10 * values.holdfast_backup_interval_seconds
          ? badge('warning', 'Behind: run holdfastctl doctor')
          : 'newest restorable moment',
      ),
  );
}

function memberTable(status, members) {
  const role = m => (m.id === status.leader ? 'Leader' : m.is_learner ? 'Learner' : 'Follower');
  const states = {ANSWERS: ['good', 'Up'], SILENT: ['bad', 'No answer']};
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
          {title: 'For example', cell: row => h('code', row.example)},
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
      column('Behind', 'slow_watchers', count, 'wide-only'),
      ...ownColumns,
    ],
    rows,
    'No requests in the last seconds.',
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
    localSession ? doctor.element : h('p.muted', 'To see the findings of the doctor here, run ', h('code', 'holdfastctl console'), '.'),
    h('h2', 'All members, in the last hour'),
    lastHour.element,
    h('h2', 'This member, in the last five minutes'),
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
    const {members, history = [], metrics} = overview;
    const values = Object.fromEntries([...metrics.matchAll(/^(\w+) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]));
    const self = members.find(member => member.id === status.header.member_id) ?? {id: status.header.member_id};
    const problems = [...problemsOf(status, members, values.holdfast_server_quota_used_ratio)];
    const text = `Cluster ${hexId(status.header.cluster_id)}, as the member ${nameOf(self)} sees it.`;
    fill(
      head,
      heading('Overview', text, healthBadge(problems, members)),
      problems.map(problem => notice(...problem)),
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
