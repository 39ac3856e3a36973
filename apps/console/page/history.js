// The parts of the overview that cover all members: plots of the last hour, events, and the doctor's findings.
import {call} from './api.js';
import {runbookLink} from './runbook.js';
import {badge, card, count, duration, empty, fill, h, latency, notice, Plot, rate, table, timeAgo} from './ui.js';

const TONES = ['accent', 'second', 'warning', 'good', 'bad', 'plain'];
const DOCTOR_INTERVAL_MS = 60000;

// A value of undefined is a gap.
const ifKnown = value => value && Number(value);
const PLOTS = [
  ['Mean fsync latency', latency, sample => ifKnown(sample.sync_us)],
  ['Round-trip time from this member', latency, sample => ifKnown(sample.round_trip_us)],
  ['Requests per second', rate, sample => sample.has_load && (sample.requests_per_minute ?? 0) / 60],
  ['Peak p99 request latency', latency, sample => ifKnown(sample.p99_us)],
  ['Entries behind', count, sample => sample.has_load && Number(sample.entries_behind ?? 0)],
];
const EVENT_COLUMNS = [
  {title: 'Time', classes: 'muted', cell: event => timeAgo(event.age_ms ?? 0)},
  {title: 'Event', classes: 'wrap', cell: event => (event.is_problem ? badge('warning', event.text) : event.text)},
];

export const downSince = ({down_ms}) => `since ${timeAgo(down_ms)} (at least ${duration(down_ms / 1000)})`;

export class LastHour {
  #plots = PLOTS.map(([title, format]) => new Plot(title, format, [], 60));
  #events = h('div.events');
  element = h(
    'div.pair',
    this.#plots.map(plot => plot.element),
    card('Events', this.#events),
  );

  // Each of `members` has an `id` and a `name`.
  show({series = [], events = []}, members) {
    const moments = new Map();
    for (const {member_id, samples = []} of series)
      for (const {age_ms = 0, ...sample} of samples) moments.set(age_ms, {age_ms, ...moments.get(age_ms), [member_id]: sample});
    const samples = [...moments.values()].sort((a, b) => b.age_ms - a.age_ms);
    PLOTS.forEach(([, , value], i) => {
      const lines = members.map(({id, name}, n) => ({name, tone: TONES[n % TONES.length], value: at => value(at[id] ?? {})}));
      this.#plots[i].show(samples, lines);
    });
    fill(this.#events, table('Events', EVENT_COLUMNS, events.reverse(), 'No events in the last hour.'));
  }
}

const SEVERITY_TONES = {critical: 'bad', warning: 'warning'};

export function findingNotice({severity, id, problem, meaning, advice}) {
  const parts = `${meaning} ${advice}`.split('`').map((part, i) => (i % 2 === 1 ? h('code', part) : part));
  return notice(SEVERITY_TONES[severity] ?? 'plain', problem, [parts, ' ', runbookLink(id)]);
}

// Runs the doctor once a minute, through `holdfastctl console`.
export class Doctor {
  #next = 0;
  element = h('div.stack', card('Doctor', empty('Checking the members…')));
  hasProblems = false;

  async refresh() {
    if (Date.now() < this.#next) return;
    this.#next = Infinity;
    let [content, isRefused] = [null, false];
    try {
      const {findings} = await call('holdfast/doctor', {}, 2 * DOCTOR_INTERVAL_MS);
      isRefused = findings.some(finding => /permission denied/.test(finding.problem)); // each is in the audit log
      this.hasProblems = !isRefused && findings.some(finding => finding.severity in SEVERITY_TONES); // or it would never end
      content = [
        findings.map(findingNotice),
        h('p.muted', findings.length === 0 && 'No problems found. ', "To compare the members' data as well, run holdfastctl doctor."),
      ];
    } catch (error) {
      content = notice('warning', "Doctor couldn't run", error.message);
    }
    fill(this.element, card(`Doctor (last run at ${timeAgo(0)})`, content));
    if (!isRefused) this.#next = Date.now() + DOCTOR_INTERVAL_MS;
  }
}
