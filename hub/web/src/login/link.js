// Submits the code in the URL's fragment, and removes it from the address bar.

function submitCode() {
  const input = document.getElementById("code");
  if (input instanceof HTMLInputElement && location.hash.length > 1) {
    input.value = location.hash.slice(1);
    history.replaceState(null, "", location.pathname);
    input.form?.submit();
  }
}

addEventListener("hashchange", submitCode);
submitCode();
