// The volumes of a service or stack, with their nodes, sizes, backups and running transfers.

import { volumeButtons } from "../../actions/volume-buttons.js";
import { h } from "../../core/dom.js";
import { bytes, capitalized } from "../../core/format.js";
import { store } from "../../core/store.js";
import { activity, lastBackup, nodeLink, transferProgress, volumeAddress, volumeBadge } from "../../core/volumes.js";
import { section } from "./lists.js";

/** @import { VolumeView } from "../../core/schema.js" */
/** @import { Change } from "../../core/store.js" */
/** @import { Pager } from "./lists.js" */

/**
 * The section with the volumes, or null if there are none.
 * @param {readonly VolumeView[] | undefined} volumes
 * @param {Pager} pager
 */
export function volumeList(volumes, pager) {
  if (!volumes?.length) return null;
  const { items, controls } = pager.split(volumes);
  return section("Volumes", controls, h("ul", { class: "volume-list" }, items.map(row)));
}

/**
 * The events of a volume belong to its cluster, or to the stack with which it is backed up.
 * @param {Change} change
 * @param {readonly {cluster: string, stackBackups?: {stack: string} | null}[] | undefined} volumes
 */
export function mayAffectVolumes({ events }, volumes = []) {
  return events.some(({ key }) =>
    volumes.some(({ cluster, stackBackups }) => key === `cluster/${cluster}` || key === `stack/${stackBackups?.stack}`),
  );
}

/** @param {VolumeView} volume */
function row(volume) {
  const { name, node, state, transfer } = volume;
  const title = h("a", { href: volumeAddress(volume) }, h("code", null, name));
  const problems = store.problemsOf("volume", `${volume.cluster}/${name}`);
  const buttons = volumeButtons(volume, "plain");
  return h(
    "li",
    { key: name },
    h("span", { class: "volume-place" }, title, node && state !== "remote" && [" on ", nodeLink(volume)]),
    volumeBadge(volume),
    state !== "remote" && h("p", { key: "facts", class: "dim" }, facts(volume)),
    problems.map(({ id, cause }) => h("p", { key: id, class: "badge needs-you" }, capitalized(cause))),
    transfer && h("div", { key: "transfer" }, h("b", null, activity(transfer)), transferProgress(transfer)),
    buttons.length > 0 && h("div", { key: "buttons", class: "volume-buttons" }, buttons),
  );
}

/** `1.5 GiB · backed up 3 h ago · 1 old copy`. @param {VolumeView} volume */
function facts(volume) {
  const { sizeBytes, oldCopies } = volume;
  const copies = oldCopies.length > 1 ? `${oldCopies.length} old copies` : "1 old copy";
  return [sizeBytes !== null && `${bytes(sizeBytes)} · `, lastBackup(volume), oldCopies.length > 0 && ` · ${copies}`];
}
