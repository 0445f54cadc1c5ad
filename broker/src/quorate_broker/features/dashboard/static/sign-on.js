// The browser's part of single sign-on. The Python package `sign_on` describes the steps.

import * as api from "./api.js";
import * as route from "./route.js";

const ATTEMPT = "quorate-sign-on";
const SIGN_OUT_URL = "quorate-sign-out";

function take(key) {
  const value = sessionStorage.getItem(key);
  sessionStorage.removeItem(key);
  return value;
}

export async function begin() {
  const { url, ...attempt } = await api.post("sign-on/begin", {});
  const view = route.current().view === "sign-in" ? "" : location.hash;
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ ...attempt, view }));
  location.assign(url);
}

/** Opens a session if the provider has just sent the browser back. */
export async function finish() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has("code") && !answer.has("error")) return;
  const attempt = JSON.parse(take(ATTEMPT));
  history.replaceState(null, "", location.pathname + (attempt?.view ?? ""));
  if (!attempt || attempt.state !== answer.get("state")) {
    if (sessionStorage.getItem(SIGN_OUT_URL) !== null) return; // a signed-in user has gone back
    throw new Error("this sign-in did not begin in this tab: try again");
  }
  if (answer.has("error")) {
    const reason = answer.get("error_description") ?? answer.get("error");
    throw new Error(`the identity provider did not sign you in: ${reason}`);
  }
  const grant = { code: answer.get("code"), verifier: attempt.verifier };
  const session = await api.post("sign-on/finish", grant);
  api.signIn(session);
  sessionStorage.setItem(SIGN_OUT_URL, session.sign_out_url);
}

/** Forgets the session, and returns whether there was one. */
export const forget = () => take(SIGN_OUT_URL) !== null;

/** Ends the session on all brokers. Returns where the user signs out of the provider, if anywhere. */
export async function end() {
  if (sessionStorage.getItem(SIGN_OUT_URL) === null) return null;
  await api.post("sign-on/end", {});
  return take(SIGN_OUT_URL);
}
