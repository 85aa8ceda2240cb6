// The dashboard's login. The token is kept in memory only, and the keys leave the page with it.
/* global byId, call, home, forgetKeys, drawCluster */
/* exported session, endLogin, drawLogin */

/** The user's `name` and `token`; undefined while nobody is logged in. Each login is a new object. */
let session;

/** Ends the login, and removes from the page what it has shown. `reason` appears beside the form. */
const endLogin = (reason) => {
  session = undefined;
  byId("login-note").textContent = reason;
  forgetKeys();
  drawCluster();
};

/** Shows the form, or the user's name. `isNeeded` is whether the cluster has users, and takes a login here. */
const drawLogin = (isNeeded) => {
  const hadFocus = byId("account").contains(document.activeElement);
  byId("account").hidden = !isNeeded;
  if (byId("login").hidden === Boolean(session)) return;
  byId("login").hidden = Boolean(session);
  byId("logged-in").hidden = !session;
  byId("user-name").textContent = session?.name ?? "";
  if (hadFocus) byId(session ? "logout" : "user").focus();
};

byId("login").addEventListener("submit", async (event) => {
  event.preventDefault();
  const name = byId("user").value;
  const password = byId("password").value;
  byId("password").value = "";
  byId("login-note").textContent = "Logging in …";
  try {
    const { token } = await call(home(), "/v3/auth/authenticate", { name, password }, AbortSignal.timeout(15_000));
    session = { name, token };
    byId("login-note").textContent = "";
    forgetKeys();
    drawCluster();
  } catch (error) {
    const needsQuorum = error.name === "TimeoutError" || /no leader|timed out|no connection/.test(error.message);
    byId("login-note").textContent = `The login failed: ${needsQuorum ? "it needs a quorum of the members." : error.message}`;
  }
});

byId("logout").addEventListener("click", () => endLogin("You have logged out."));
