// One test passes and one times out; `check` reads the report.

import { useKlar } from "klar-kafka";
import { beforeEach, expect, test } from "vitest";

beforeEach(async (context) => {
  await useKlar(context, { startFile: "start.toml" });
});

test("passes", async (context) => {
  const klar = await useKlar(context);
  await klar.waitForRecords("orders", 1);
  expect(await klar.records("orders")).toMatchObject([{ offset: 0, value: Buffer.from("first") }]);
});

test("times out", { timeout: 10 }, () => new Promise(() => {}));
