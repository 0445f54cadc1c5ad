// A topic's records: the search form, the results, and one record in full.

import { closeButton, openDialog } from "../dialog.js";
import { h, render } from "../dom.js";
import { bytes, capital, count, number, schemaType, sentence, time } from "../format.js";
import { decode } from "../payload.js";
import { change, href } from "../route.js";
import { actions, column, numeric, table, unsorted } from "../table.js";
import {
  badge,
  button,
  choice,
  field,
  finding,
  numberField,
  submitted,
  timeField,
} from "../widgets.js";
import { topicHead } from "./topic.js";

const STARTS = Object.entries({
  newest: "Newest",
  oldest: "Oldest",
  offset: "From an offset",
  time: "From a time",
  live: "Live",
});
const FORMATS = Object.entries({ auto: "Automatic", text: "Text", json: "JSON", hex: "Hex" });
const TRANSACTION_LEVELS = { aborted: "bad", pending: "warning" };
const MAX_LIVE_ROWS = 200;
const EXCERPT_BYTES = 200;

const isLive = (params) => params.start === "live";
const keyOf = (row) => `${row.partition}-${row.offset}`;

export const records = {
  section: "Topics",
  isLive,
  merge: (before, next) => ({
    ...next,
    rows: [...next.rows, ...(before?.rows ?? [])].slice(0, MAX_LIVE_ROWS),
    has_gap: next.has_gap || before?.has_gap,
  }),
  head: (input) => [topicHead(input), searchForm(input.params)],
  body: ({ data, params }) => [
    data.notes.map((message) => finding({ level: "warning", message })),
    table(
      "Records",
      columns(data.rows, params),
      data.rows,
      isLive(params) ? "Waiting for records…" : "No records were found.",
      keyOf,
    ),
    summary(data, params),
  ],
};

function searchForm(params) {
  const search = (values) =>
    change({ ...values, time: Date.parse(values.time) || null, cursor: null });
  const filter = (label, name, placeholder) =>
    field(label, name, { value: params[name], placeholder });
  const reformat = ({ target }) => change({ format: target.value });
  return h(
    "form.fields",
    { onsubmit: submitted(search) },
    choice("Show", "start", STARTS, params.start, ({ target }) => target.form.requestSubmit()),
    numberField("Offset", "offset", { value: params.offset }),
    timeField(params.time && time(Number(params.time))),
    numberField("Partition", "partition", { value: params.partition, placeholder: "All" }),
    filter("Key contains", "key"),
    filter("Value contains", "value"),
    filter("Header contains", "header", "name=value"),
    choice("Format", "format", FORMATS, params.format, reformat),
    h("button", "Search"),
  );
}

function schemaLink(part, name) {
  if (!part?.schema) return part?.problem && badge("Not decoded", "warning");
  const { id, type } = part.schema;
  return h("a", { href: href("subject", { name, schema_id: id }) }, `${schemaType(type)}, id ${id}`);
}

function columns(rows, { name: topic, format }) {
  const excerpt = (part) =>
    part ? h("code.excerpt", decode(part, format, EXCERPT_BYTES)) : h("span.muted", "null");
  const transaction = ({ transaction: outcome }) =>
    outcome && badge(capital(outcome), TRANSACTION_LEVELS[outcome]);
  const label = (row) => `Open offset ${row.offset} of partition ${row.partition}`;
  return [
    column("Time", null, (row) => time(row.at_ms), "unbroken.optional"),
    column("Partition", null, (row) => row.partition, "number.optional"),
    unsorted(numeric("Offset", "offset")),
    column("Key", null, (row) => excerpt(row.key), "key.optional"),
    column("Value", null, (row) => excerpt(row.value), "wide"),
    rows.some(({ value }) => value?.schema || value?.problem) &&
      column("Schema", null, (row) => schemaLink(row.value, `${topic}-value`), "unbroken.optional"),
    rows.some((row) => row.transaction) && column("Transaction", null, transaction),
    actions((row) => button("Open", () => openRecord(row, topic, format), "small", label(row))),
  ];
}

function summary(data, params) {
  const hasMore = data.remaining > 0 && !isLive(params);
  return h(
    "footer.heading.muted",
    h(
      "p",
      count(data.rows.length, "record"),
      isLive(params) ? "." : `, after reading ${bytes(data.read_bytes)}.`,
      data.window &&
        ` The search covers the last ${number(data.window)} offsets of each partition.`,
      data.has_gap && " Some records are left out, because too many have arrived.",
      hasMore && ` The search stopped ${count(data.remaining, "offset")} before the end.`,
    ),
    hasMore && button("Continue", () => change({ cursor: data.cursor })),
  );
}

function openRecord(row, topic, initialFormat) {
  const content = h("div.stack.tight");
  const block = (title, text, part) => [
    h("div.heading", h("h3", title), schemaLink(part, `${topic}-${title.toLowerCase()}`)),
    h("pre", text),
    part?.problem && h("small.muted", sentence(part.problem)),
  ];
  const draw = (format) => {
    const show = (part) => (part ? decode(part, format) : "null");
    const headers = row.headers.map(([name, value]) => `${decode(name, "text")}: ${show(value)}`);
    if (row.header_count > headers.length) headers.push(`… (${row.header_count} headers in total)`);
    render(
      content,
      block("Key", show(row.key), row.key),
      block("Value", show(row.value), row.value),
      headers.length > 0 && block("Headers", headers.join("\n")),
    );
  };
  draw(initialFormat);
  openDialog(
    `Partition ${row.partition}, offset ${row.offset}`,
    h("p.muted", time(row.at_ms)),
    choice("Format", "format", FORMATS, initialFormat, ({ target }) => draw(target.value)),
    content,
    h("div.row.end", closeButton("Close")),
  );
}
