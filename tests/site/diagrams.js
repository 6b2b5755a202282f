// Draws each `mermaid` block of a page, in the colours of the reader's theme.
"use strict";
(() => {
  // A wider diagram scrolls sideways, because its text would be too small to read.
  const SCALE_MIN = 0.7;
  const page = document.documentElement;
  const diagrams = Array.from(document.querySelectorAll("code.language-mermaid"), (code) => {
    const figure = document.createElement("figure");
    figure.className = "mermaid";
    code.closest("pre").replaceWith(figure);
    return { figure, source: code.textContent };
  });

  let drawnTheme;
  async function draw() {
    const theme = page.matches(".ayu, .coal, .navy") ? "dark" : "neutral";
    if (theme === drawnTheme) return;
    drawnTheme = theme;
    mermaid.initialize({
      startOnLoad: false,
      theme,
      flowchart: { nodeSpacing: 20, rankSpacing: 35, padding: 8 },
      sequence: { width: 90, actorMargin: 20, diagramMarginX: 5, mirrorActors: false },
    });
    for (const [index, { figure, source }] of diagrams.entries()) {
      figure.innerHTML = (await mermaid.render(`diagram-${theme}-${index}`, source)).svg;
      const picture = figure.querySelector("svg");
      picture.style.minWidth = `${picture.viewBox.baseVal.width * SCALE_MIN}px`;
    }
  }

  mermaid.initialize({ startOnLoad: false });
  // The size of a box depends on the font of its text.
  document.fonts.ready.then(() => {
    new MutationObserver(draw).observe(page, { attributeFilter: ["class"] });
    return draw();
  });
})();
