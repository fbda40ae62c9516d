// Values that outlast the tab, or only its reloads. If the browser blocks its storage, they last until the page is reloaded.

/** @type {Map<string, string>} */
const unsaved = new Map();

/** @param {string} name */
export function load(name) {
  try {
    return unsaved.get(name) ?? sessionStorage.getItem(`skep.${name}`) ?? localStorage.getItem(`skep.${name}`) ?? "";
  } catch {
    return "";
  }
}

/** @param {string} name @param {string} value */
export function save(name, value) {
  try {
    localStorage.setItem(`skep.${name}`, value);
  } catch {
    unsaved.set(name, value);
  }
}

/** Save a value that hides the shared one in this tab only. @param {string} name @param {string} value */
export function saveForTab(name, value) {
  try {
    sessionStorage.setItem(`skep.${name}`, value);
  } catch {
    unsaved.set(name, value);
  }
}

/** Return to the value that all tabs share. @param {string} name */
export function forgetForTab(name) {
  try {
    sessionStorage.removeItem(`skep.${name}`);
  } catch {
    unsaved.delete(name);
  }
}

/** Handle a value that another tab saves. @param {string} name @param {() => void} listener @param {AbortSignal} [signal] */
export function onSaved(name, listener, signal) {
  addEventListener("storage", ({ key }) => key === `skep.${name}` && listener(), { signal });
}
