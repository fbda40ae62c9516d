// The screen of the git source: its newest commit, its problems, and the state of each stack.

import { dialogButton } from "../actions/buttons.js";
import { mayChange } from "../actions/target.js";
import { h, icon, loadStyles, patch } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { emptyState, link, loading } from "../core/parts.js";
import { setBreadcrumbs } from "../core/router.js";
import { commitCode, sourceProblems, syncBadge } from "../core/source.js";
import { store } from "../core/store.js";
import { duration, since } from "../core/time.js";
import { Resource } from "./details/description.js";
import { properties, section, Table } from "./details/lists.js";
import { statusPanel } from "./details/status.js";

/** @import { SourceStackView, SourceView } from "../core/schema.js" */
/** @import { TableOptions } from "./details/lists.js" */

await loadStyles("details");

/** @type {TableOptions<SourceStackView>} */
const STACKS = {
  title: "Stacks",
  columns: [
    { title: "Stack", cell: ({ name }) => (store.stacks.has(name) ? link("stack", name, { class: "row" }) : name) },
    { title: "State", class: "state", cell: syncBadge },
    { title: "Last changed in", class: "labelled", cell: ({ commit }) => commitCode(commit) },
    { title: "Deployed from", class: "labelled", cell: ({ name }) => commitCode(store.stacks.get(name)?.commit) },
    { title: "Detail", class: "notes", cell: notes },
  ],
  key: ({ name }) => name,
  text: ({ name, state, commit }) => [name, state, commit].join(" "),
  isHealthy: ({ state }) => state === "synced",
  empty: "skep has read no stack from the branch.",
};

/** @param {SourceStackView} stack */
function notes({ detail, warnings }) {
  return [detail, ...warnings.map((warning) => `Warning: ${warning}`)].filter(Boolean).join(" · ");
}

/** @param {string} _argument @param {AbortSignal} signal */
export function render(_argument, signal) {
  const element = h("div", { class: "detail" });
  const table = new Table(STACKS, draw);
  /** @type {Resource<SourceView>} A poll has no event, so this loads on a timer. The route calls no git server. */
  const source = new Resource("/v1/source", draw, signal, () => true);

  function draw() {
    const { value: view, error, notFound } = source;
    if (notFound) return patch(element, emptyState("No git source", h("p", null, "skep.toml has no table [source].")));
    const columns = view && [
      h("div", { class: "detail-main" }, table.draw(view.stacks)),
      h("div", { class: "detail-side" }, details(view)),
    ];
    patch(
      element,
      h("div", { class: "screen-header" }, h("h1", null, "Source"), view && pauseButton(view, () => source.refresh())),
      error && h("p", { key: "error", class: "fault" }, `Cannot load the current state: ${error}`),
      view ? [status(view), h("div", { class: "detail-columns" }, columns)] : !error && loading(),
    );
  }

  store.subscribe((change) => (change.all || change.problems.size || change.stacks.size) && source.refresh(), signal);
  setBreadcrumbs([{ label: "Source" }]);
  source.refresh();
  draw();
  return element;
}

/** @param {SourceView} view @param {() => void} onDone */
function pauseButton({ paused }, onDone) {
  const open = async () => (await import("../actions/source.js")).openSourceDialog(paused ? "resume" : "pause", onDone);
  return mayChange() && dialogButton(paused ? "Resume…" : "Pause…", open, { class: paused ? "primary" : "" });
}

/** @param {SourceView} view */
function status({ state, detail }) {
  const problems = sourceProblems();
  return statusPanel({
    kind: "source",
    id: problems[0]?.subject ?? "",
    cluster: "",
    problems,
    summary: [capitalized(state), detail && `: ${detail}`],
    isReady: state === "synced",
    sign: state === "failed" && icon("needs-you"),
    events: store.events.filter(({ key }) => key.startsWith("source/")),
  });
}

/** @param {SourceView} view */
function details({ url, branch, path, state, commit, intervalSeconds, polledAtSeconds, prune }) {
  const values = {
    Repository: h("code", null, url),
    Branch: branch,
    Folder: path,
    State: state,
    Commit: commit && [commitCode(commit.id), " ", commit.subject],
    Author: commit?.author,
    Polled: [polledAtSeconds > 0 && [since(polledAtSeconds, " ago"), ", "], `every ${duration(intervalSeconds)}`],
    Pruning: prune ? "on" : "off",
  };
  return section("Details", null, properties(values));
}
