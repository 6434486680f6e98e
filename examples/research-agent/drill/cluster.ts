// The processes of the drill: three voters, two gateways behind a balancer, and the workers.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync } from 'node:fs'
import { createServer, request, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join, resolve, sep } from 'node:path'
import { pipeline } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'

const PACKAGE = fileURLToPath(new URL('.', import.meta.resolve('phoenix-mesh/package.json')))
const { PATH, HOME, PYTHON = 'python3', MESH_CLI = join(PACKAGE, 'dist/src/cli/main.js') } = process.env

export interface Service {
  name: string
  child: ChildProcess
  output: string
  exited: Promise<unknown>
}

export class Cluster {
  readonly bootstrap: string[] = []
  /** The number of requests that the balancer has passed to each gateway. */
  readonly balanced = [0, 0]
  readonly services: Service[] = []
  #servers: Server[] = []
  #env: NodeJS.ProcessEnv = {}
  #folder: string

  /** The folder gets the voters' data and a log of each process. */
  constructor(folder: string) {
    this.#folder = folder
  }

  async start(provider: Server): Promise<void> {
    for (const name of ['voter-1', 'voter-2', 'voter-3']) {
      const voter = this.#node(name, ['--expect-voters', '3', '--data', name, '--listen', '127.0.0.1:0'])
      this.bootstrap.push(await this.printed(voter, /\/ip4\/\S+\/p2p\/\w+(?=\s)/))
    }
    const gateways = ['gateway-1', 'gateway-2'].map((name) => this.#node(name, ['--no-data', '--http', '127.0.0.1:0']))
    const urls = await Promise.all(gateways.map((gateway) => this.printed(gateway, /http:\/\/127\.0\.0\.1:\d+/)))
    const mock = await this.#listen(provider)
    this.#env = {
      MESH_URL: await this.#listen(this.#balancer(urls)),
      PYTHONPATH: join(PACKAGE, 'python'),
      OPENAI_BASE_URL: `${mock}/v1`,
      OPENAI_MODEL: 'mock',
      ANTHROPIC_BASE_URL: mock,
      ANTHROPIC_MODEL: 'mock'
    }
  }

  /** Starts both workers from the files in `source`. */
  async workers(generation: number, source: string): Promise<Service[]> {
    const researcher = this.#node(`researcher-${generation}`, ['--no-data', '--agents', join(source, 'researcher.ts')])
    const python = PYTHON.includes(sep) ? resolve(PYTHON) : PYTHON
    const reader = this.#spawn(`reader-${generation}`, python, ['-B', join(source, 'reader.py')])
    await this.printed(researcher, /agents: researcher/)
    await this.printed(reader, /Serving/)
    return [researcher, reader]
  }

  /** Polls until `check` gives a truthy value. Fails when a process has ended that the drill did not stop. */
  async until<T>(what: string, check: () => T | undefined | Promise<T | undefined>): Promise<T> {
    for (const deadline = Date.now() + 240_000; Date.now() < deadline; await sleep(200)) {
      const value = await check()
      if (value) return value
      const lost = this.services.find(({ child }) => !child.killed && (child.exitCode ?? child.signalCode) !== null)
      if (lost) throw new Error(`${lost.name} has ended:\n${lost.output}`)
    }
    throw new Error(`Timed out waiting for ${what}. The logs are in ${this.#folder}.`)
  }

  printed(service: Service, pattern: RegExp): Promise<string> {
    return this.until(`${service.name} to print ${pattern}`, () => service.output.match(pattern)?.[0])
  }

  async stop(): Promise<void> {
    for (const { child } of this.services) child.kill('SIGKILL')
    for (const server of this.#servers) server.close().closeAllConnections()
    await Promise.all(this.services.map(({ exited }) => exited))
  }

  #node(name: string, flags: string[]): Service {
    const peers = this.bootstrap.flatMap((address) => ['--bootstrap', address])
    return this.#spawn(name, process.execPath, [
      ...process.execArgv,
      MESH_CLI,
      'start',
      '--name',
      name,
      ...peers,
      ...flags
    ])
  }

  /** The process inherits no setting, proxy or real API key. Its key is its name, which the ledger records. */
  #spawn(name: string, command: string, args: string[]): Service {
    const env = { PATH, HOME, ...this.#env, OPENAI_API_KEY: name, ANTHROPIC_API_KEY: name }
    const child = spawn(command, args, { cwd: this.#folder, env })
    const service = { name, child, output: '', exited: new Promise((done) => child.once('close', done)) }
    const log = (text: unknown) => {
      service.output += text
      appendFileSync(join(this.#folder, `${name}.log`), String(text))
    }
    child.on('error', log)
    child.stdout.on('data', log)
    child.stderr.on('data', log)
    this.services.push(service)
    return service
  }

  #balancer(urls: string[]): Server {
    let turn = 0
    return createServer((incoming, outgoing) => {
      const index = turn++ % urls.length
      this.balanced[index]!++
      const { method, url: path, headers } = incoming
      const upstream = request(urls[index]!, { method, path, headers }, (reply) => {
        outgoing.writeHead(reply.statusCode ?? 502, reply.headers).flushHeaders()
        pipeline(reply, outgoing, () => {})
      })
      upstream.on('error', () => outgoing.destroy())
      outgoing.once('close', () => outgoing.writableFinished || upstream.destroy())
      incoming.pipe(upstream)
    })
  }

  async #listen(server: Server): Promise<string> {
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }
}
