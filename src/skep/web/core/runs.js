// The words and signs for runs and schedules.

import { h, icon } from "./dom.js";
import { href } from "./router.js";
import { store } from "./store.js";
import { countdown, since } from "./time.js";

/** @import { IconName } from './dom.js' */
/** @import { Run, RunState, ScheduleView } from './schema.js' */

/** @type {Record<RunState, IconName>} */
const ICONS = {
  starting: "under-way",
  running: "under-way",
  succeeded: "ok",
  failed: "needs-you",
  cancelled: "lost",
  missed: "lost",
  skipped: "on-purpose",
};

/** @param {Run} run */
export function isActive({ state }) {
  return state === "starting" || state === "running";
}

/** @param {Run} run */
export function runAddress({ workload, name }) {
  return href("run", `${workload}/${name}`);
}

/** @param {Pick<Run, "state">} run */
export function runIcon({ state }) {
  return icon(ICONS[state]);
}

/** A run's state with its icon. @param {Pick<Run, "state" | "count">} run */
export function runBadge(run) {
  const text = run.count > 1 ? `${run.state} ${run.count} times` : run.state;
  return h("span", { class: `badge ${ICONS[run.state]}` }, runIcon(run), h("span", null, text));
}

/** `every day at 02:30 UTC`, or else the cron text. @param {ScheduleView} schedule */
export function timetable({ schedule, timezone, inWords }) {
  if (inWords) return h("span", { title: schedule }, inWords);
  return [h("code", null, schedule), !schedule.includes("TZ=") && ` ${timezone}`];
}

/** `at 02:30`, or why there is no next run. @param {ScheduleView} schedule */
export function nextRun({ suspended, nextSeconds }) {
  if (suspended) return `none while ${suspended}`;
  return nextSeconds && store.online ? countdown(nextSeconds) : "unknown";
}

/** `succeeded 3 h ago`, as a link to the run. @param {ScheduleView} schedule */
export function lastResult({ last }) {
  if (!last) return "no runs yet";
  return h(
    "a",
    { class: "last-result", href: runAddress(last) },
    runBadge(last),
    " ",
    since(last.endedSeconds || last.dueSeconds, " ago"),
  );
}

/** The timetable, the last result and the next run in one line. @param {ScheduleView} schedule */
export function scheduleLine(schedule) {
  const parts = [
    timetable(schedule),
    lastResult(schedule),
    schedule.active > 0 && h("span", { class: "badge under-way" }, icon("under-way"), "running"),
    ["next run ", nextRun(schedule)],
  ];
  const items = parts.filter(Boolean).map((part) => h("span", null, part));
  return h("p", { class: "schedule-line" }, items);
}
