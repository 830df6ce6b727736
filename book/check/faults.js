// Runs in a page of the book, and returns a list of its layout and rendering problems.
async () => {
    const main = document.querySelector("main");
    const faults = [];
    const excerpt = (node) => (node.getAttribute?.("src") ?? node.textContent).trim().slice(0, 60).replaceAll("\n", " ");

    for (const answer of main.querySelectorAll("details")) answer.open = true;
    await document.fonts.ready;
    // Tables are fitted one frame after the layout has changed.
    for (let frame = 0; frame < 3; frame++) await new Promise(requestAnimationFrame);

    if (document.documentElement.scrollWidth > innerWidth) faults.push("the page scrolls sideways");
    for (const box of main.querySelectorAll("pre > code, .table-wrapper, img, p, li")) {
        const { left, right } = box.getBoundingClientRect();
        if (box.scrollWidth > box.clientWidth + 1 || left < 0 || right > innerWidth) faults.push(`cut off: ${excerpt(box)}`);
    }

    // mdBook keeps a hidden copy of each figure for zooming.
    for (const figure of main.querySelectorAll("img:not(.img-wrapper img)")) {
        const visible = figure.checkVisibility({ opacityProperty: true, visibilityProperty: true });
        if (!visible || !figure.naturalWidth || figure.width < 100 || figure.height < 50) faults.push(`invisible: ${excerpt(figure)}`);
        if (!figure.alt) faults.push(`no description: ${excerpt(figure)}`);
    }

    const texts = document.createTreeWalker(main, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const text = texts.currentNode;
        if (/\*\*|```/.test(text.data) && !text.parentElement.closest("code")) faults.push(`unrendered Markdown: ${excerpt(text)}`);
    }
    return faults;
}
