// Applies the theme that the user chose, and handles the button that switches it. By default, the system's applies.
{
  const KEY = "drover-theme";
  const root = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  try {
    root.dataset.theme = localStorage.getItem(KEY) ?? "";
  } catch {
    // The browser blocks storage.
  }

  const announce = () => document.dispatchEvent(new Event("themechange"));
  system.addEventListener("change", announce);

  document.addEventListener("click", (event) => {
    if (!(event.target instanceof Element && event.target.closest("#theme"))) return;
    const preferred = system.matches ? "dark" : "light";
    const next = (root.dataset.theme || preferred) === "dark" ? "light" : "dark";
    // Switching back to the system's theme follows the system again.
    root.dataset.theme = next === preferred ? "" : next;
    announce();
    try {
      localStorage.setItem(KEY, root.dataset.theme);
    } catch {
      // The choice lasts until the next page.
    }
  });
}
