// What a test can do with its cluster. Each method runs one `klar ctl --json` command.

import { COMMAND_TIMEOUT_MS, type ServerProcess } from "./process.js";

const WAIT_TIMEOUT_MS = 30_000;

/** Options of `klar ctl`: `{ dropResponse: true }` is `--drop-response`, and a list repeats its option. */
export type CtlOptions = Record<string, string | number | boolean | string[] | undefined>;
export type WaitOptions = { timeoutMs?: number };
export type InjectionRule = { id: number };
type Payload = string | Uint8Array | null;
type HeaderList<Value> = Record<string, Value> | [string, Value][];
export type NewRecord = { key?: Payload; value: Payload; headers?: HeaderList<Payload> };

export interface KlarRecord {
  partition: number;
  offset: number;
  timestamp: Date;
  key: Buffer | null;
  value: Buffer | null;
  headers: [string, Buffer | null][];
}

export class Klar {
  readonly bootstrap: string;
  /** The addresses of `bootstrap` as a list, which KafkaJS expects. */
  readonly brokers: string[];
  readonly registryUrl: string;
  readonly dataDir: string;
  readonly pid: number;
  readonly #server: ServerProcess;

  constructor(server: ServerProcess) {
    this.#server = server;
    this.bootstrap = server.ready.bootstrap;
    this.brokers = this.bootstrap.split(",");
    this.registryUrl = server.ready.registry;
    this.dataDir = server.ready.data_dir;
    this.pid = server.ready.pid;
  }

  /** Runs any command and returns the objects that it printed, or throws a `KlarError`. */
  async ctl(...args: (string | number)[]): Promise<Record<string, unknown>[]> {
    return (await this.#server.ctl(["--json", ...args.map(String)])).map((line) => JSON.parse(line));
  }

  async createTopic(topic: string, options: CtlOptions = {}): Promise<void> {
    await this.ctl("topics", "create", ...toFlags(options), "--", topic);
  }

  /** Writes one record and waits for its acknowledgement. Text is sent as UTF-8. */
  async produce(topic: string, record: NewRecord, options: CtlOptions = {}): Promise<void> {
    if (record.value === undefined) throw new TypeError("A record needs a value; a tombstone is { value: null }.");
    const line = JSON.stringify({
      key_base64: toBase64(record.key ?? null),
      value_base64: toBase64(record.value),
      headers_base64: toPairs(record.headers).map((pair) => pair.map(toBase64)),
    });
    await this.#server.ctl(["--json", "produce", "--file=-", "--format=jsonl", ...toFlags(options), "--", topic], line);
  }

  /** Returns what the topic holds now, without joining a group. */
  async records(topic: string, options: CtlOptions = {}): Promise<KlarRecord[]> {
    return (await this.ctl("consume", ...toFlags(options), "--", topic)).map(parseRecord);
  }

  /** Makes requests fail, as in `inject({ api: "Produce", error: "NOT_ENOUGH_REPLICAS", times: 1 })`. */
  async inject(options: CtlOptions): Promise<InjectionRule> {
    const [result] = await this.ctl("inject", ...toFlags(options));
    return { id: Number(result.injection) };
  }

  async kill(broker: number): Promise<void> {
    await this.ctl("kill", broker);
  }

  async restart(broker: number): Promise<void> {
    await this.ctl("restart", broker);
  }

  waitForLeaders(topic?: string, options: WaitOptions = {}): Promise<void> {
    return this.#wait("leaders", topic === undefined ? [] : [topic], options);
  }

  waitForAssignment(group: string, options: WaitOptions & { members?: number } = {}): Promise<void> {
    return this.#wait("assignment", [group], options);
  }

  waitForZeroLag(group: string, options: WaitOptions = {}): Promise<void> {
    return this.#wait("lag", [group], options);
  }

  waitForRecords(topic: string, count: number, options: WaitOptions = {}): Promise<void> {
    return this.#wait("records", [topic, String(count)], options);
  }

  waitForHit(rule: InjectionRule, options: WaitOptions & { count?: number } = {}): Promise<void> {
    return this.#wait("hit", [String(rule.id)], options);
  }

  async #wait(condition: string, args: string[], { timeoutMs = WAIT_TIMEOUT_MS, ...options }: WaitOptions) {
    const flags = toFlags({ timeout: `${timeoutMs}ms`, ...options });
    await this.#server.ctl(["--json", "wait", condition, ...flags, "--", ...args], "", timeoutMs + COMMAND_TIMEOUT_MS);
  }
}

function toFlags(options: CtlOptions): string[] {
  return Object.entries(options).flatMap(([name, value]) => {
    const flag = `--${name.replace(/[A-Z]/g, "-$&").toLowerCase()}`;
    if (value === undefined || value === false) return [];
    return value === true ? [flag] : [value].flat().map((item) => `${flag}=${item}`);
  });
}

function toPairs<Value>(headers: HeaderList<Value> = []): [string, Value][] {
  return Array.isArray(headers) ? headers : Object.entries(headers);
}

function toBase64(payload: Payload): string | null {
  return payload === null ? null : Buffer.from(payload).toString("base64");
}

function toBytes(text: unknown, base64?: unknown): Buffer | null {
  if (typeof base64 === "string") return Buffer.from(base64, "base64");
  if (text === undefined || text === null) return null;
  // With `decode: true`, keys and values are nested JSON.
  return Buffer.from(typeof text === "string" ? text : JSON.stringify(text));
}

function parseRecord(line: Record<string, unknown>): KlarRecord {
  const headers = toPairs((line.headers_base64 ?? line.headers) as HeaderList<unknown> | undefined);
  return {
    partition: Number(line.partition),
    offset: Number(line.offset),
    timestamp: new Date(line.timestamp as string),
    key: toBytes(line.key, line.key_base64),
    value: toBytes(line.value, line.value_base64),
    headers: headers.map(([name, value]) =>
      line.headers_base64 ? [String(toBytes(null, name)), toBytes(null, value)] : [name, toBytes(value)],
    ),
  };
}
