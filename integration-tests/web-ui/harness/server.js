// Runs a real `omma serve` on loopback.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const BINARY = process.env.OMMA_BINARY ?? '';
const ADMIN_KEY_FLAGS = ['--roles=read,write,admin', '--collections=*'];

/**
 * @typedef {object} ServerOptions
 * @property {string[]} [flags] More flags for `omma serve`.
 * @property {boolean} [watchesFolder] Whether to index and watch `server.folder` as the collection `photos`, and to
 *   serve its originals.
 * @property {Record<string, string[]>} [keys] Turns authentication on. Maps the name of each key to its flags for
 *   `omma keys new`. A key named `admin` is always added.
 */

/**
 * Listens on a free port of the loopback interface, and returns the port.
 * @param {import('node:net').Server} server
 */
export async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port;
}

export class Server {
  /** The port of the REST API and the web UI. */
  port = 0;
  /** The URL of the gRPC API. */
  endpoint = '';
  /** A temporary folder for the server's data, and for files of the tests. */
  scratch = '';
  /** The folder that the server indexes if `watchesFolder` is set. */
  folder = '';
  /**
   * The API keys by name.
   * @type {Record<string, string>}
   */
  keys = {};
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #process;

  /** @param {ServerOptions} options */
  async start({ flags = [], watchesFolder = false, keys } = {}) {
    this.scratch = await mkdtemp(join(tmpdir(), 'omma-web-ui-'));
    this.folder = join(this.scratch, 'photos');
    await mkdir(this.folder);

    const reservations = [createServer(), createServer()];
    const [httpPort, grpcPort] = await Promise.all(reservations.map(listen));
    this.port = httpPort;
    this.endpoint = `http://127.0.0.1:${grpcPort}`;

    const args = ['serve', `--data=${this.scratch}/data`, '--log=error', '--exit-on-stdin-eof', ...flags];
    args.push(`--http=127.0.0.1:${httpPort}`, `--listen=127.0.0.1:${grpcPort}`);
    if (watchesFolder) args.push(this.folder, '--no-open', '--builtin-only');
    if (keys) args.push(`--api-keys=${await this.#createKeys({ ...keys, admin: ADMIN_KEY_FLAGS })}`);

    for (const reservation of reservations) reservation.close();
    const child = spawn(BINARY, args, { stdio: ['pipe', 'pipe', 'pipe'], env: this.#environment() });
    this.#process = child;
    let log = '';
    child.stderr.on('data', (text) => {
      log += text;
    });
    await new Promise((resolve, reject) => {
      child.stdout.on('data', resolve);
      child.on('error', reject);
      child.on('close', () => reject(new Error(`omma serve has not started: ${log}`)));
    });
    return this;
  }

  /**
   * Runs a command of the CLI against this server, and returns its output. Throws if the command fails.
   * @param {...string} args
   */
  async cli(...args) {
    return (await promisify(execFile)(BINARY, args, { env: this.#environment() })).stdout;
  }

  /** Stops the process, as on a machine that hangs. Its ports still accept connections. */
  freeze() {
    this.#process?.kill('SIGSTOP');
  }

  thaw() {
    this.#process?.kill('SIGCONT');
  }

  async stop() {
    const child = this.#process;
    if (child?.kill('SIGKILL')) await once(child, 'exit');
    await rm(this.scratch, { recursive: true, force: true, maxRetries: 5 });
  }

  /** The environment of the server and the CLI. It keeps their state out of the user's home folder. */
  #environment() {
    return { ...process.env, OMMA_ENDPOINT: this.endpoint, OMMA_API_KEY: this.keys.admin, XDG_DATA_HOME: this.scratch };
  }

  /**
   * Creates API keys, and returns the path of the file with their hashes.
   * @param {Record<string, string[]>} flagsByName
   */
  async #createKeys(flagsByName) {
    const lines = [];
    for (const [name, flags] of Object.entries(flagsByName)) {
      const { key, line } = JSON.parse(await this.cli('keys', 'new', name, ...flags, '--json'));
      this.keys[name] = key;
      lines.push(`${line}\n`);
    }

    const path = join(this.scratch, 'keys');
    await writeFile(path, lines.join(''), { mode: 0o600 });
    return path;
  }
}
