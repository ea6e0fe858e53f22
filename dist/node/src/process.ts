// Runs `klar serve` and `klar ctl`. A server ends with this process, because its standard input closes then.

import { type ChildProcessWithoutNullStreams, execFile, spawn } from "node:child_process";
import { rm } from "node:fs/promises";
import type { Socket } from "node:net";
import { basename, resolve } from "node:path";
import { createInterface } from "node:readline";

export const COMMAND_TIMEOUT_MS = 120_000;
const STOP_TIMEOUT_MS = 10_000;
const MAX_OUTPUT_BYTES = 256 * 1024 * 1024;
const MAX_LOG_TAIL_CHARS = 4096;
const SERVE = "serve --ephemeral --port=0 --durability=memory --registry=0 --exit-on-stdin-close --record".split(" ");

/** A command failed. `code` is the error's name, such as UNKNOWN_TOPIC_OR_PARTITION or TIMEOUT. */
export class KlarError extends Error {
  override name = "KlarError";

  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message.startsWith(code) ? message : `${code}: ${message}`);
  }
}

export class ServerProcess {
  readonly program: string;
  ready = { bootstrap: "", registry: "", data_dir: "", pid: 0 };
  isRunning = true;
  // A reset does not bring back the original set of brokers.
  hasOtherBrokers = false;
  logTail = "";
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<void>;
  // klar reads these variables as broker settings, but here they are meant for the application.
  readonly #env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(KAFKA_|CLUSTER_ID$)/.test(name)),
  );

  static async start(brokers?: number, startFile?: string): Promise<ServerProcess> {
    const server = new ServerProcess(brokers, startFile);
    const child = server.#child;
    const timer = setTimeout(() => child.kill("SIGKILL"), COMMAND_TIMEOUT_MS);
    const line = new Promise<string>((done) => createInterface(child.stdout).once("line", done));
    try {
      server.ready = JSON.parse(await Promise.race([line, server.#closed.then(() => "")]));
    } catch {
      await server.stop();
      throw new KlarError("START_FAILED", `${server.program} did not become ready.\n${server.logTail}`);
    } finally {
      clearTimeout(timer);
    }
    // The server must not keep the runner alive.
    for (const handle of [child, child.stdin as Socket, child.stdout as Socket, child.stderr as Socket]) handle.unref();
    return server;
  }

  private constructor(
    readonly brokers?: number,
    readonly startFile?: string,
  ) {
    const program = process.env.KLAR_BIN || "klar";
    this.program = basename(program) === program ? program : resolve(program);
    const args = [...SERVE];
    if (brokers !== undefined) args.push(`--brokers=${brokers}`);
    if (startFile !== undefined) args.push(`--start=${startFile}`);
    // Detached, klar can still delete its directory when the runner's process group is killed.
    this.#child = spawn(this.program, args, { env: this.#env, detached: true, windowsHide: true });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.logTail = (this.logTail + text).slice(-MAX_LOG_TAIL_CHARS);
    });
    this.#child.on("error", (error) => {
      this.logTail += `${error.message}. Set KLAR_BIN to klar's path, or put klar on the PATH.`;
    });
    this.#closed = new Promise((done) => this.#child.on("close", done)).then(() => {
      this.isRunning = false;
    });
  }

  ctl(args: string[], stdin = "", timeout = COMMAND_TIMEOUT_MS): Promise<string[]> {
    this.hasOtherBrokers ||= args.includes("add-broker") || args.includes("remove-broker");
    const command = ["ctl", `--data-dir=${this.ready.data_dir}`, ...args];
    const options = { env: this.#env, timeout, maxBuffer: MAX_OUTPUT_BYTES, windowsHide: true };
    return new Promise((done, fail) => {
      const child = execFile(this.program, command, options, (error, stdout, stderr) => {
        const lines = stdout.split("\n").filter(Boolean);
        if (error?.killed) fail(new KlarError("TIMEOUT", `klar ctl ${args.join(" ")} did not end in ${timeout} ms.`));
        else if (error) fail(parseError(lines.at(-1) ?? "", stderr.trim() || error.message));
        else done(lines);
      });
      // A command that fails may not read its input; its exit status reports that.
      child.stdin?.on("error", () => {}).end(stdin);
    });
  }

  async stop(): Promise<void> {
    const timer = setInterval(() => this.#child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    this.#child.stdin.destroy();
    await this.#closed;
    clearInterval(timer);
    // A klar that was killed could not delete its directory.
    if (this.ready.data_dir) await rm(this.ready.data_dir, { recursive: true, force: true });
  }
}

function parseError(line: string, fallback: string): KlarError {
  try {
    const { name, message } = JSON.parse(line).error;
    return new KlarError(name.split(" ")[0], message);
  } catch {
    return new KlarError("COMMAND_FAILED", fallback);
  }
}
