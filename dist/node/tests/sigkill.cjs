// Kills the process that owns a cluster; `check` waits for the cluster to end.

require("klar-kafka").withKlar("sigkill", (klar) => {
  require("node:fs").writeFileSync("cluster", `${klar.pid} ${klar.dataDir}\n`);
  process.kill(process.pid, "SIGKILL");
});
