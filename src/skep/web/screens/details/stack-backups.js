// The last set of a stack, its last proof and its running transfer.

import { h } from "../../core/dom.js";
import { backupAge, duration, since } from "../../core/time.js";
import { activity, shortId, transferProgress } from "../../core/volumes.js";
import { properties, section } from "./lists.js";

/** @import { StackBackupSummary, VolumeView } from "../../core/schema.js" */

/**
 * The section for the stack of this volume, or nothing if it is in no set.
 * @param {VolumeView | undefined} volume
 * @param {string} [policy]
 */
export function stackBackups(volume, policy) {
  if (!volume?.stackBackups) return null;
  const { stack, setId, setSeconds, transfer, drillError, proof } = volume.stackBackups;
  return section(
    `Backups of stack ${stack}`,
    null,
    properties({
      Running: transfer && [h("b", null, activity(transfer)), transferProgress(transfer)],
      "Last backup": setId ? [h("code", null, shortId(setId)), " · ", backupAge(setSeconds, " ago")] : "none",
      "Last drill": drillError && h("span", { class: "badge needs-you" }, "failed"),
      [proof === "files restored" ? "Drill passed" : "Proven"]: proofText(volume.stackBackups),
      Policy: policy,
    }),
  );
}

/** `2 d ago · verified, restored in 42 s`. @param {StackBackupSummary} summary */
export function proofText({ proof, provenSeconds, restoreSeconds }) {
  const shown = proof === "verified" ? "verified, restored" : "files restored";
  return proof ? [since(provenSeconds, " ago"), ` · ${shown} in ${duration(restoreSeconds)}`] : "never";
}
