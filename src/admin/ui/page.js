// Optional enhancements: live refresh, "select all" and form validation.
"use strict";

const REFRESH_INTERVAL_MS = 5000;

async function refresh() {
    const main = document.querySelector("main[data-live]");
    if (!main || document.hidden) return;
    let fresh = null;
    try {
        const signal = AbortSignal.timeout(REFRESH_INTERVAL_MS);
        const response = await fetch(location.href, { headers: { accept: "text/html" }, signal });
        const page = new DOMParser().parseFromString(await response.text(), "text/html");
        fresh = page.querySelector("main[data-live]");
    } catch {
        // A failed refresh shows the "outdated" banner below.
    }
    // Do not replace content that the user is interacting with.
    const isInUse = main.matches(":has(:focus, button:hover)") || !getSelection().isCollapsed;
    if (fresh && !isInUse) main.replaceChildren(...fresh.childNodes);
    document.getElementById("outdated").hidden = fresh !== null;
}

setInterval(refresh, REFRESH_INTERVAL_MS);
document.addEventListener("visibilitychange", refresh);

for (const all of document.querySelectorAll("[data-select-all]")) {
    all.hidden = false;
    all.addEventListener("change", () => {
        for (const checkbox of all.form.querySelectorAll("input[name=id]")) checkbox.checked = all.checked;
    });
}

// Report invalid JSON at the field, before the form is submitted.
for (const payload of document.querySelectorAll("textarea[name=payload]")) {
    payload.addEventListener("input", () => payload.setCustomValidity(""));
    payload.form.addEventListener("submit", (event) => {
        try {
            JSON.parse(payload.value);
        } catch (error) {
            event.preventDefault();
            payload.setCustomValidity(error.message);
            payload.reportValidity();
        }
    });
}

// Discarding requires a note; retrying does not.
for (const button of document.querySelectorAll("button[formaction]")) {
    const note = button.form.querySelector("input[name=note]");
    for (const other of button.form.querySelectorAll("button")) {
        other.addEventListener("click", () => { note.required = other === button; });
    }
}
