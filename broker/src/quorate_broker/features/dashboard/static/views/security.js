// Users, ACLs and quotas.

import { h } from "../dom.js";
import { capital, number } from "../format.js";
import { href } from "../route.js";
import { actions, column, pagedTable, searchBox } from "../table.js";
import { badge, finding, heading, tabs } from "../widgets.js";

const NOT_ENFORCED = {
  none: "No authorizer is configured, so every client may do everything.",
  "log-only": "These ACLs are not enforced, because authorizer.log.only is set. Denials are only logged.",
};

const kafkaName = (constant) => constant.toLowerCase().split("_").map(capital).join("");
const quotaValue = ({ quota, value }) =>
  quota.endsWith("byte_rate") ? `${number(value)} B/s` : number(value);

const view = (searchLabel, body) => ({
  section: "Security",
  head: () => [
    heading("Security"),
    tabs({ users: "Users", acls: "ACLs", quotas: "Quotas" }),
    searchBox(searchLabel),
  ],
  body,
});

export const users = view("Search users", ({ data }) =>
  pagedTable(
    "user",
    [
      column("Name", "name"),
      column("Mechanisms", "mechanisms"),
      column("Groups", "groups"),
      actions((row) => h("a", { href: href("acls", { search: `User:${row.name}` }) }, "Show ACLs")),
    ],
    data,
    "No user has a password.",
  ),
);

export const acls = view("Search ACLs", ({ data }) => [
  NOT_ENFORCED[data.mode] && finding({ level: "note", message: NOT_ENFORCED[data.mode] }),
  pagedTable(
    "ACL",
    [
      column("Principal", "principal"),
      column("Permission", "permission", (row) =>
        badge(kafkaName(row.permission), row.permission === "DENY" ? "bad" : "good"),
      ),
      column("Operation", "operation", (row) => kafkaName(row.operation)),
      column("Resource", "resource", (row) => kafkaName(row.resource)),
      column("Name", "name"),
      column("Pattern", "pattern", (row) => kafkaName(row.pattern)),
      column("Host", "host"),
    ],
    data,
    "There are no ACLs.",
  ),
]);

export const quotas = view("Search quotas", ({ data }) =>
  pagedTable(
    "quota",
    [
      column("Applies to", "entity"),
      column("Quota", "quota", (row) => h("code", row.quota)),
      column("Limit per broker", "value", quotaValue, "number"),
    ],
    data,
    "There are no quotas.",
  ),
);
