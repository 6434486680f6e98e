/** Starts real nginx and tinyproxy, on loopback or inside a network namespace. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { authority, LOOPBACK } from './certificates.ts'
import { temporaryFolder } from './folder.ts'
import { freePort } from './free-port.ts'
import { ROOT } from './project.ts'
import { until } from './until.ts'

interface Placement {
  /** The name for `ip netns exec`. There the server listens on all addresses, and otherwise on 127.0.0.1. */
  namespace?: string
  /** Default: a free port. */
  port?: number
}

export interface ProxyServer extends AsyncDisposable {
  readonly port: number
  log(): Promise<string>
  reload(): void
  /** Closes all connections. `start` uses the same port again. */
  stop(): Promise<void>
  start(): Promise<void>
}

export interface NginxOptions extends Placement {
  /** The node's `ws://` listener, as `host:port`. */
  upstream: string
  /** The certificate's names in OpenSSL syntax, such as `'IP:55.0.0.1'`. Default: localhost and 127.0.0.1. */
  names?: string
  /** More directives for the `server` block. */
  directives?: string
}

/**
 * Runs the nginx block of docs/networking.md, which serves `/phoenix` with TLS. Clients need `caFile` in
 * NODE_EXTRA_CA_CERTS. Needs `nginx` and `openssl`.
 */
export async function startNginx(options: NginxOptions): Promise<ProxyServer & { caFile: string }> {
  const { upstream, names = LOOPBACK, directives = '', namespace, port = await freePort() } = options
  const { ca, issue } = await authority()
  const { cert, key } = await issue(names)
  const folder = await temporaryFolder()
  const block = /```nginx\n(.*?)```/s
    .exec(await readFile(join(ROOT, 'docs/networking.md'), 'utf8'))![1]!
    .replace('443 ssl;', () => `${hostIn(namespace)}:${port} ssl; ${directives}`)
    .replace('http://127.0.0.1:4002;', `http://${upstream};`)
    .replaceAll('/etc/ssl/', '')
  for (const [name, text] of Object.entries({ 'ca.crt': ca, 'mesh.crt': cert, 'mesh.key': key })) {
    await writeFile(join(folder.path, name), text)
  }
  return { ...(await runNginx(block, { folder, namespace, port })), caFile: join(folder.path, 'ca.crt') }
}

/** Runs a round-robin balancer without TLS, which keeps the client's Host. `directives` go beside its `proxy_pass`. Needs `nginx`. */
export async function startNginxBalancer(urls: readonly string[], directives = ''): Promise<ProxyServer> {
  const port = await freePort()
  const upstream = `upstream backends { ${urls.map((url) => `server ${new URL(url).host};`).join(' ')} }`
  const server = `server { listen 127.0.0.1:${port}; location / { proxy_pass http://backends; proxy_set_header Host $http_host; ${directives} } }`
  // Without this, the old process would keep its connections after a reload for as long as they last.
  const main = 'worker_shutdown_timeout 1s;'
  return runNginx(`${upstream} ${server}`, { folder: await temporaryFolder(), namespace: undefined, port }, main)
}

async function runNginx(
  http: string,
  place: Pick<Launch, 'folder' | 'namespace' | 'port'>,
  main = ''
): Promise<ProxyServer> {
  const { path } = place.folder
  const spools = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path spool;`)
  const config = `daemon off; pid pid; error_log log notice; ${main} events {} http { access_log log; ${spools.join(' ')} ${http} }`
  await writeFile(join(path, 'config'), config)
  const command = ['nginx', '-p', path, '-c', 'config', '-e', 'log']
  return run({ ...place, command, ready: 'start worker process ', stopSignal: 'SIGTERM' })
}

export interface ForwardProxyOptions extends Placement {
  /** More lines of tinyproxy.conf, such as `'BasicAuth user password'` or `'ConnectPort 443'`. */
  directives?: readonly string[]
}

/** Runs a proxy for HTTPS_PROXY. Its log has `CONNECT host:port` for each tunnel. Needs `tinyproxy`. */
export async function startProxy(options: ForwardProxyOptions = {}): Promise<ProxyServer> {
  const { directives = [], namespace, port = await freePort() } = options
  const folder = await temporaryFolder()
  const config = join(folder.path, 'config')
  const lines = [
    `Port ${port}`,
    `Listen ${hostIn(namespace)}`,
    `LogFile "${join(folder.path, 'log')}"`,
    'LogLevel Info'
  ]
  await writeFile(config, [...lines, ...directives, ''].join('\n'))
  const command = ['tinyproxy', '-d', '-c', config]
  return run({ command, folder, namespace, port, ready: 'Accepting connections', stopSignal: 'SIGKILL' })
}

function hostIn(namespace: string | undefined): string {
  return namespace === undefined ? '127.0.0.1' : '0.0.0.0'
}

interface Launch {
  command: string[]
  folder: AsyncDisposable & { path: string }
  namespace: string | undefined
  port: number
  /** The text in the folder's `log` that shows that the server listens. */
  ready: string
  stopSignal: NodeJS.Signals
}

async function run({ command, folder, namespace, port, ready, stopSignal }: Launch): Promise<ProxyServer> {
  const [program, ...args] = namespace === undefined ? command : ['ip', 'netns', 'exec', namespace, ...command]
  const file = join(folder.path, 'log')
  const log = async (): Promise<string> => (existsSync(file) ? readFile(file, 'utf8') : '')
  let child: ReturnType<typeof spawn>
  const kill = (): boolean => child.kill(stopSignal)
  const start = async (): Promise<void> => {
    await rm(file, { force: true })
    child = spawn(program!, args, { stdio: ['ignore', 'ignore', 'inherit'] })
    process.once('exit', kill)
    await until(`${command[0]} to listen`, async () => child.exitCode !== null || (await log()).includes(ready))
    if (child.exitCode !== null) throw new Error(`${command[0]} did not start: ${await log()}`)
  }
  const stop = async (): Promise<void> => {
    process.off('exit', kill)
    if (kill()) await once(child, 'exit')
  }
  await start()
  const dispose = (): Promise<void> => stop().then(() => folder[Symbol.asyncDispose]())
  return { port, log, start, stop, reload: () => void child.kill('SIGHUP'), [Symbol.asyncDispose]: dispose }
}
