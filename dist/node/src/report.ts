// Describes the cluster of a failed test. A part that cannot be had never hides the test's own failure.

import { randomBytes } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { resolve } from "node:path";
import type { ServerProcess } from "./process.js";

const MAX_FAILED_REQUESTS = 20;
const MAX_FILE_STEM_CHARS = 100;

interface ClusterStatus {
  brokers: { id: number; state: string }[];
  problems: { title: string; text: string }[];
}

export async function failureReport(server: ServerProcess, testName: string, directory: string): Promise<string> {
  const lines = [`klar: ${testName} failed.`];
  async function add(heading: string, part: Promise<string[]>) {
    const content = await part.catch((error) => [`not available: ${error.message}`]);
    lines.push(`${heading}:`, ...(content.length > 0 ? content : ["none"]).map((line) => `  ${line}`));
  }
  if (server.isRunning) {
    await add("Problems", problems(server));
    await add("Failed requests", server.ctl(["traffic", "--errors", `--limit=${MAX_FAILED_REQUESTS}`]));
    await add("Recording", saveRecording(server, testName, directory));
  }
  if (!server.isRunning) lines.push("klar ended during the test. The end of its log:", server.logTail);
  return lines.join("\n").replace(/(?![\n\t])\p{Cc}/gu, "\ufffd");
}

async function problems(server: ServerProcess): Promise<string[]> {
  const [line] = await server.ctl(["--json", "status"]);
  const status: ClusterStatus = JSON.parse(line);
  return [
    ...status.brokers.filter(({ state }) => state !== "running").map(({ id, state }) => `Broker ${id}: ${state}`),
    ...status.problems.map(({ title, text }) => `${title}: ${text}`),
  ];
}

async function saveRecording(server: ServerProcess, testName: string, directory: string): Promise<string[]> {
  const stem = (testName.match(/\w+/g) ?? ["test"]).join("-").slice(0, MAX_FILE_STEM_CHARS);
  const file = resolve(directory, `${stem}-${randomBytes(4).toString("hex")}.klar`);
  await mkdir(directory, { recursive: true });
  await server.ctl(["recording", "save", file]);
  return [`${shellQuote(server.program)} --replay ${shellQuote(file)}`];
}

function shellQuote(word: string): string {
  return /^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
