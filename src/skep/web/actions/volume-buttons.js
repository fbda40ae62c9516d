// The buttons of a volume. Each opens a plan, and none acts by itself.

import { otherNodes } from "../core/volumes.js";
import { dialogButton } from "./buttons.js";
import { mayChange } from "./target.js";

/** @import { OldCopy, SnapshotView, VolumeView } from "../core/schema.js" */

const dialogs = () => import("./volumes.js");

/**
 * The buttons that apply to the volume now. None for a viewer, while the server is unreachable, and during a transfer
 * of its stack.
 * @param {VolumeView} volume
 * @param {string} [style] The buttons' class.
 */
export function volumeButtons(volume, style = "") {
  if (!mayChange() || volume.state === "remote" || volume.stackBackups?.transfer) return [];
  const { name, transfer, state } = volume;
  /** @type {(label: string, open: () => unknown) => HTMLElement} */
  const button = (label, open) =>
    dialogButton(`${label}…`, open, { key: label, class: style, "aria-label": `${label}: ${name}` });
  if (transfer) return [button(`Cancel the ${transfer.kind}`, async () => (await dialogs()).openCancel(transfer))];
  const hasData = state !== "lost" && !volume.damage;
  const mayMove = hasData && otherNodes(volume).length > 0;
  return [
    ...(hasData ? [button("Back up", async () => (await dialogs()).openBackup(volume))] : []),
    button("Restore", async () => (await dialogs()).openRestore(volume)),
    ...(mayMove ? [button("Move", async () => (await dialogs()).openMove(volume))] : []),
  ];
}

/** @param {VolumeView} volume @param {SnapshotView} snapshot @param {string} name The snapshot's short ID. */
export function restoreButton(volume, snapshot, name) {
  const open = async () => (await dialogs()).openRestore(volume, snapshot);
  const props = { class: "plain", "aria-label": `Restore snapshot ${name}` };
  return mayChange() && !volume.transfer && dialogButton("Restore…", open, props);
}

/** @param {VolumeView} volume @param {OldCopy} copy */
export function deleteCopyButton(volume, copy) {
  const open = async () => (await dialogs()).openCopyRemoval(volume, copy);
  const props = { class: "plain", "aria-label": `Delete the copy on ${copy.node}` };
  return mayChange() && !volume.transfer && dialogButton("Delete…", open, props);
}
