// mdBook's index has only words in Latin letters, and Chinese has no spaces between words. So a query with Chinese characters is
// answered from the stored text of the sections: each of its terms must be a substring.
(() => {
  const HEADING_WEIGHT = 20;
  const TEASER_CHARACTERS_BEFORE = 30;
  const TEASER_CHARACTERS_AFTER = 70;

  const count = (text, term) => text.toLowerCase().split(term).length - 1;

  // mdBook shortens and highlights by words, so the term gets a space on each side.
  function teaser(body, term) {
    const start = body.toLowerCase().indexOf(term);
    if (start < 0) return body.slice(0, TEASER_CHARACTERS_BEFORE + TEASER_CHARACTERS_AFTER);
    const end = start + term.length;
    const before = body.slice(Math.max(0, start - TEASER_CHARACTERS_BEFORE), start);
    return `${before} ${body.slice(start, end)} ${body.slice(end, end + TEASER_CHARACTERS_AFTER)}`;
  }

  const searchWords = elasticlunr.Index.prototype.search;
  elasticlunr.Index.prototype.search = function (query, options) {
    if (!/\p{Script=Han}/u.test(query)) return searchWords.call(this, query, options);
    const terms = query.toLowerCase().split(/\s+/).filter(Boolean);
    const results = [];
    for (const [ref, section] of Object.entries(this.documentStore.docs)) {
      const scores = terms.map((term) => HEADING_WEIGHT * count(section.title, term) + count(section.body, term));
      if (scores.includes(0)) continue;
      const score = scores.reduce((sum, value) => sum + value);
      results.push({ ref, score, doc: { ...section, body: teaser(section.body, terms[0]) } });
    }
    return results.sort((a, b) => b.score - a.score);
  };

  // mdBook searches when a key is released, but an input method can insert a word without one.
  const field = document.getElementById("mdbook-searchbar");
  field.addEventListener("compositionend", () => field.dispatchEvent(new KeyboardEvent("keyup")));
})();
