// Sphinx's own weights, which tie often. Guides go before the reference, and pages for contributors go last.
globalThis.Scorer = {
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
  score([page, , , , score]) {
    if (/CHANGELOG|CONTRIBUTING|architecture|benchmarks|design|infrakit-compat|semantics|testing/.test(page)) {
      return score / 10;
    }
    return page.includes("/reference/") ? score - 0.5 : score;
  },
};
