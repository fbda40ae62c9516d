// Matches the words in the find field. `wkr-2 shop` finds the replicas of the shop on wkr-2.

import { domainsOf } from "../../core/domains.js";
import { filterWords } from "../../core/format.js";
import { nodeStatus } from "../../core/parts.js";
import { store } from "../../core/store.js";

/** @import { ProblemView, ReplicaSummary } from '../../core/schema.js' */

/** A pasted URL stands for its host. @param {string} word */
function withoutUrlParts(word) {
  return /^https?:\/\/([^/:?#]+)/.exec(word)?.[1] ?? word;
}

/** The results for one state of the store. Each word must occur in a replica's service or in its node. */
export class Search {
  /** @type {Set<string>} */
  #services = new Set();
  /** @type {Set<string>} */
  #nodes = new Set();
  /** @type {Map<string, string[]>} For each service, the words that it lacks. */
  #missingWords = new Map();
  /** @type {Map<string, string>} */
  #nodeTexts = new Map();
  #words;

  /** @param {string} text */
  constructor(text) {
    this.text = text.trim();
    this.#words = filterWords(this.text).map(withoutUrlParts);
    this.isActive = this.#words.length > 0;
    if (this.isActive) this.#run();
    this.hasNoResults = this.isActive && this.#services.size + this.#nodes.size === 0;
  }

  #run() {
    for (const node of store.nodes.values()) {
      const text = [node.name, node.address, node.group, node.role, nodeStatus(node)].join(" ").toLowerCase();
      this.#nodeTexts.set(node.id, text);
      if (this.#words.every((word) => text.includes(word))) this.#nodes.add(node.id);
    }
    for (const service of store.services.values()) {
      const { id, image, build, previousBuild, imageCommit } = service;
      const domains = domainsOf([service]).map(({ name }) => name);
      const missing = this.#wordsNotIn([id, image, build, previousBuild, imageCommit, ...domains].join(" "));
      this.#missingWords.set(id, missing);
      if (!missing.length) this.#services.add(id);
    }
    for (const replica of store.replicas.values()) {
      if (!this.hasReplica(replica)) continue;
      this.#services.add(replica.service);
      this.#nodes.add(replica.node);
    }
  }

  /** @param {string} text */
  #wordsNotIn(text) {
    const lowered = text.toLowerCase();
    return this.#words.filter((word) => !lowered.includes(word));
  }

  /** @param {string} id */
  hasService(id) {
    return !this.isActive || this.#services.has(id);
  }

  /** @param {string} id */
  hasNode(id) {
    return !this.isActive || this.#nodes.has(id);
  }

  /** @param {ReplicaSummary} replica */
  hasReplica({ id, service, node }) {
    if (!this.isActive) return true;
    const text = this.#nodeTexts.get(node) ?? "";
    return this.#missingWords.get(service)?.every((word) => text.includes(word) || word === id.toLowerCase()) ?? false;
  }

  /** @param {ProblemView} problem */
  hasProblem({ name, cause, error, services, nodes }) {
    if (!this.isActive) return true;
    const images = services.map((id) => store.services.get(id)?.image);
    const texts = [name, cause, error, ...services, ...images, ...nodes.map((id) => this.#nodeTexts.get(id))];
    return this.#wordsNotIn(texts.join(" ")).length === 0;
  }
}
