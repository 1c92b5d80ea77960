// The search lists matching headings first, and the pages on internals last.
var Scorer = {
  title: 15, partialTitle: 7, term: 5, partialTerm: 2,
  score: ([page, , anchor, , score]) => {
    const isInternal = /^(design\/|architecture|contributing|reference\/protocol)/.test(page);
    return score + (anchor ? 20 : 0) - (isInternal ? 100 : 0);
  },
};
