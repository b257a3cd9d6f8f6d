import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";

/** Listens on a free port, and returns `HOST:PORT`. */
export async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Runs `omma serve` until `stop` is called, or this process ends. */
export async function serve(...flags: string[]) {
  const portReservations = [createServer(), createServer()];
  const [http, grpc] = await Promise.all(portReservations.map(listen));
  const data = await mkdtemp(`${tmpdir()}/omma-`);
  for (const reservation of portReservations) reservation.close();
  const ports = [`--http=${http}`, `--listen=${grpc}`];
  const args = ["serve", `--data=${data}`, "--log=error", "--exit-on-stdin-eof", ...ports, ...flags];
  const child = spawn(process.env.OMMA_BINARY ?? "../../target/debug/omma", args, { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  await Promise.race([once(child.stdout, "data"), exited.then(() => Promise.reject(new Error("omma serve has not started")))]);
  async function stop() {
    child.stdin.end();
    await exited;
    await rm(data, { recursive: true });
  }
  return { url: `http://${http}`, stop };
}

export function photo(name: "cat" | "cup" | "rocket") {
  return readFile(`../../integration-tests/tests/cluster/real_models/${name}.jpg`);
}

export async function take<T>(items: AsyncIterable<T>, limit = Infinity): Promise<T[]> {
  const result = [];
  for await (const item of items) {
    result.push(item);
    if (result.length >= limit) break;
  }
  return result;
}
