// Submits the code in the URL's fragment, and removes it from the address bar.
const form = document.getElementById("link");

function submit() {
  if (location.hash.length > 1) {
    form.elements.code.value = location.hash.slice(1);
    history.replaceState(null, "", location.pathname);
    form.submit();
  }
}

addEventListener("hashchange", submit);
submit();
