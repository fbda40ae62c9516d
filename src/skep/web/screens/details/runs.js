// The runs and the schedule on the screen of a service.

import { h } from "../../core/dom.js";
import { message } from "../../core/messages.js";
import { isActive, lastResult, nextRun, runAddress, runBadge, timetable } from "../../core/runs.js";
import { store } from "../../core/store.js";
import { duration, since, timestamp } from "../../core/time.js";
import { Resource } from "./description.js";
import { properties, section, Table } from "./lists.js";

/** @import { Run, ScheduleView } from "../../core/schema.js" */
/** @import { TableOptions } from "./lists.js" */

/** @type {Record<string, string>} */
const OVERLAPS = { skip: "skips the new run", allow: "runs both", replace: "stops the old run" };

/** @type {TableOptions<Run>} */
const RUNS = {
  title: "Runs",
  columns: [
    { title: "Time", cell: (run) => h("a", { class: "row", href: runAddress(run) }, timestamp(timeOf(run))) },
    { title: "Result", class: "state", cell: runBadge },
    { title: "Took", class: "num labelled", cell: took },
    { title: "Program", class: "name", optional: true, cell: (run) => run.program && h("code", null, run.program) },
    { title: "Started by", class: "dim", cell: (run) => (run.dueSeconds ? "the schedule" : run.who) },
    { title: "Detail", class: "notes", cell: (run) => run.message && message(run.message) },
    { title: "Open", class: "row-actions", cell: (run) => run.startedSeconds > 0 && outputLink(run) },
  ],
  key: (run) => run.name,
  text: (run) => [run.name, run.state, run.program, run.who, run.message].join(" "),
  isHealthy: (run) => run.state !== "failed",
  empty: "There are no runs yet.",
};

/** The active and the kept runs of a workload. */
export class RunList {
  /**
   * @param {string} workload
   * @param {() => void} redraw
   * @param {AbortSignal} signal
   */
  constructor(workload, redraw, signal) {
    const path = `/v1/workloads/${encodeURIComponent(workload)}/runs`;
    /** @type {Resource<Run[]>} */
    this.runs = new Resource(path, redraw, signal, (runs) => runs.some(isActive));
    this.table = new Table(RUNS, redraw);
    const refresh = () => store.services.has(workload) && this.runs.refresh();
    // A run of the schedule starts without an event, but changes the service's summary.
    store.subscribe(({ all, services, events }) => {
      const isNew = services.has(workload) && (!this.runs.value || store.services.get(workload)?.schedule);
      if (
        all ||
        isNew ||
        events.some(({ key, reason }) => key === `workload/${workload}` && /^(Run|Command)/.test(reason))
      )
        refresh();
    }, signal);
    refresh();
  }

  /** @param {boolean} isScheduled Other services get the table only once they have runs. */
  draw(isScheduled) {
    const { value, error } = this.runs;
    if (error && store.online) return section("Runs", null, h("p", null, `Cannot load the runs: ${error}`));
    return value && (isScheduled || value.length > 0) && this.table.draw(value);
  }
}

/** @param {Run} run */
function outputLink(run) {
  const props = { href: runAddress(run), "aria-label": `Logs of ${run.name}` };
  return (!run.program || store.session.role === "admin") && h("a", props, "Logs");
}

/** @param {Run} run */
function timeOf({ dueSeconds, createdSeconds }) {
  return dueSeconds || createdSeconds;
}

/** How long a run took, or has taken so far. @param {Run} run */
export function took(run) {
  if (!run.startedSeconds) return null;
  return isActive(run) ? since(run.startedSeconds) : duration(Math.max(0, run.endedSeconds - run.startedSeconds));
}

/** @param {ScheduleView} schedule */
export function scheduleSection(schedule) {
  const values = {
    Schedule: timetable(schedule),
    "Last result": lastResult(schedule),
    "Next run": schedule.nextSeconds ? timestamp(schedule.nextSeconds) : nextRun(schedule),
    Overlap: OVERLAPS[schedule.overlap],
    Timeout: duration(schedule.timeoutSeconds),
  };
  return section("Schedule", null, properties(values));
}

/** The headline of a scheduled service without problems. @param {ScheduleView} schedule */
export function scheduleSummary(schedule) {
  if (schedule.active) return { isReady: false, summary: "The job is running" };
  return { isReady: true, summary: ["Next run ", nextRun(schedule)] };
}
