// Lends clusters to tests. Tests that run one after another share one; concurrent tests get one each.

import { resolve } from "node:path";
import { Klar } from "./api.js";
import { KlarError, ServerProcess } from "./process.js";
import { failureReport } from "./report.js";

export type { CtlOptions, InjectionRule, Klar, KlarRecord, NewRecord, WaitOptions } from "./api.js";
export { KlarError };

const MAX_CLUSTERS = 16;

export interface KlarOptions {
  /** The number of brokers. By default it is that of the start file, or 3. */
  brokers?: number;
  /** A start file that the test begins with. By default the cluster is empty. */
  startFile?: string;
  /** The directory for the recordings of failed tests. By default it is `klar-recordings`. */
  recordings?: string;
}

interface NodeTestContext {
  name: string;
  error?: unknown;
  after(hook: () => Promise<void>): void;
}

interface VitestContext {
  task: { name: string; result?: { state: string } };
  onTestFinished(hook: () => Promise<void>): void;
}

class ClusterSlot {
  server?: ServerProcess;
  isBusy = false;
  // A failed test may not have closed its clients, which would write into the next test.
  hadFailure = false;

  async prepare(options: KlarOptions): Promise<Klar> {
    const startFile = options.startFile ? resolve(options.startFile) : undefined;
    const old = this.server;
    const isReusable = old?.isRunning && !old.hasOtherBrokers && !this.hadFailure;
    if (isReusable && old.brokers === options.brokers && old.startFile === startFile) {
      try {
        await old.ctl(["--json", "reset", "--yes", startFile ?? "--empty"]);
        return new Klar(old);
      } catch (error) {
        console.warn(`klar could not be reset and is replaced: ${error}`);
      }
    }
    this.server = undefined;
    await old?.stop();
    this.server = await ServerProcess.start(options.brokers, startFile);
    return new Klar(this.server);
  }
}

const slots = Array.from({ length: MAX_CLUSTERS }, () => new ClusterSlot());
const clustersByTest = new WeakMap<object, Promise<Klar>>();

function acquire(testName: string, options: KlarOptions) {
  const slot = slots.find((slot) => !slot.isBusy);
  if (!slot) throw new KlarError("START_FAILED", `At most ${MAX_CLUSTERS} tests of a worker can use klar at once.`);
  slot.isBusy = true;
  const klar = slot.prepare(options);
  const release = async (hasFailed: boolean) => {
    // A test can time out while its cluster is starting.
    await Promise.allSettled([klar]);
    if (hasFailed && slot.server) {
      console.error(await failureReport(slot.server, testName, options.recordings ?? "klar-recordings"));
    }
    slot.hadFailure = hasFailed;
    slot.isBusy = false;
  };
  return { klar, release };
}

/** Returns the cluster of a node:test or Vitest test. Further calls in the same test return the same cluster. */
export function useKlar(context: NodeTestContext | VitestContext, options: KlarOptions = {}): Promise<Klar> {
  if (!context || !("after" in context || "task" in context)) {
    throw new TypeError("useKlar needs the test context of node:test or Vitest. With other runners, use withKlar.");
  }
  const existing = clustersByTest.get(context);
  if (existing) return existing;
  const { klar, release } = acquire("task" in context ? context.task.name : context.name, options);
  clustersByTest.set(context, klar);
  const finish = () => {
    clustersByTest.delete(context);
    return release("task" in context ? context.task.result?.state === "fail" : Boolean(context.error));
  };
  if ("task" in context) context.onTestFinished(finish);
  else context.after(finish);
  return klar;
}

/** Runs `body` with a cluster, and reports a failure if it throws. This works with any runner, such as Jest. */
export async function withKlar(name: string, body: (klar: Klar) => unknown, options: KlarOptions = {}): Promise<void> {
  const { klar, release } = acquire(name, options);
  let hasFailed = true;
  try {
    await body(await klar);
    hasFailed = false;
  } finally {
    await release(hasFailed);
  }
}

/** Stops the clusters now instead of when the process ends. Jest needs this, as it loads modules anew for each file. */
export async function stopKlar(): Promise<void> {
  await Promise.all(slots.map((slot) => slot.server?.stop()));
}
