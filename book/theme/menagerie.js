// Additions to mdBook's pages, shared by both editions.
{
    const root = new URL("..", document.currentScript.src).href;

    // A link to the same page in the other language. Only the tutorial is translated.
    const page = location.pathname.slice(new URL(root).pathname.length);
    const translated = /^(quickstart|concepts\/|recipes\/(?!compared|coming-from))/.test(page);
    const other = page.startsWith("zh/")
        ? { text: "EN", lang: "en", href: root + page.slice("zh/".length) }
        : { text: "中文", lang: "zh-CN", href: `${root}zh/${translated ? page : "index.html"}` };
    const link = Object.assign(document.createElement("a"), other, { className: "other-language" });
    document.querySelector(".right-buttons").prepend(link);

    // A table that is too wide is made compact. If that is not enough, it becomes a list of rows with labelled cells.
    const tables = document.querySelectorAll(".table-wrapper > table");
    for (const table of tables) {
        for (const cell of table.querySelectorAll("td")) {
            cell.dataset.heading = table.rows[0].cells[cell.cellIndex].textContent;
        }
    }
    const fitTables = () => {
        for (const table of tables) {
            table.classList.remove("compact", "stacked");
            for (const style of ["compact", "stacked"]) {
                table.classList.toggle(style, table.offsetWidth > table.parentElement.offsetWidth);
            }
        }
    };
    new ResizeObserver(() => requestAnimationFrame(fitTables)).observe(document.querySelector("main"));
}
