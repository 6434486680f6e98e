/** A voter in the test's process, with gateways and Python programs in processes of their own. */

import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Agent, createNode, type JobRecord, type Node } from '../../src/index.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'

export const SHOP = join(import.meta.dirname, 'programs/shop.py')
export const WAIT = { timeout: 120_000 }

export class Program {
  output = ''
  log = ''
  /** Resolves with the exit code or signal. */
  readonly closed: Promise<number | string>
  readonly #child: ChildProcessWithoutNullStreams

  constructor(child: ChildProcessWithoutNullStreams) {
    this.#child = child
    this.closed = once(child, 'close').then(([code, signal]) => code ?? signal)
    child.stdout.on('data', (chunk) => (this.output += chunk))
    child.stderr.on('data', (chunk) => (this.log += chunk))
  }

  get pid(): number {
    return this.#child.pid!
  }

  type(text: string): void {
    this.#child.stdin.write(text)
  }

  /** Fails at once if the program exits first. */
  until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, () => {
      assert.equal(this.#child.exitCode, null, this.log)
      return condition()
    })
  }

  /** Drains it, as a deployment does. */
  async stop(): Promise<void> {
    this.#child.kill('SIGTERM')
    assert.equal(await this.closed, 0, this.log)
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.closed
  }
}

export type Gateway = Program & { readonly url: string; readonly peerId: string }

export interface PythonOptions {
  /** The root of the release whose package it imports. Default: the working tree. */
  root?: string
  env?: NodeJS.ProcessEnv
}

export class Site implements AsyncDisposable {
  readonly #started = new AsyncDisposableStack()
  readonly #workers: Program[] = []
  #folder!: string
  #front!: Agent
  node!: Node

  static async start(): Promise<Site> {
    const site = new Site()
    site.#folder = site.#started.use(await temporaryFolder()).path
    const voter = { dataDir: join(site.#folder, 'voter'), controlPlane: { expect: 1 } }
    site.node = site.#started.use(await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], logger: false, ...voter }))
    site.#front = await site.node.agent('front')
    return site
  }

  async gateway(): Promise<Gateway> {
    const address = `127.0.0.1:${await freePort()}`
    const cli = bundled(pathToFileURL(join(ROOT, 'src/cli/main.ts'))).pathname
    const places = ['--listen', '127.0.0.1:0', '--bootstrap', String(this.node.multiaddrs[0]), '--http', address]
    const gateway = this.#run(process.execPath, [cli, 'start', '--no-data', '--name', address, ...places], {})
    const url = `http://${address}`
    const answers = (path: string): Promise<boolean> =>
      fetch(url + path).then(
        (response) => response.text().then(() => response.ok),
        () => false
      )
    await gateway.until('the gateway', async () => (await answers('/healthz')) && answers('/replicated/counts'))
    const peer = () => this.node.peers().find(({ name }) => name === address)
    await gateway.until("the gateway's name", () => peer() !== undefined)
    return Object.assign(gateway, { url, peerId: String(peer()!.peerId) })
  }

  python(script: string, url: string, { root = ROOT, env }: PythonOptions = {}): Program {
    const variables = { PYTHONPATH: join(root, 'python'), MESH_URL: url, MESH_TOKEN: '', ...env }
    return this.#run(packagePython(), ['-B', '-u', script], variables)
  }

  /** Resolves once the worker serves. */
  async worker(script: string, url: string, options?: PythonOptions): Promise<Program> {
    const worker = this.python(script, url, options)
    this.#workers.push(worker)
    await worker.until('the worker', () => worker.log.includes('Serving agent'))
    return worker
  }

  /** Submits a job that has no retries unless `options` says so, because a retry could hide a failure. */
  async submit(agent: string, type: string, id: string, data: unknown = null, options = {}): Promise<void> {
    await this.#front.send(agent, data, { durable: 'replicated', type, id, maxRetries: 0, ...WAIT, ...options })
  }

  async record(agent: string, id: string): Promise<JobRecord> {
    return (await this.node.jobs.get(agent, id, WAIT))!
  }

  /** The effects that these workers have printed for a job. */
  effects(id: string, workers: readonly Program[] = this.#workers): string[] {
    const lines = workers.flatMap(({ output }) => output.split('\n').slice(0, -1))
    return lines.map((line) => JSON.parse(line)).flatMap(({ job, what }) => (job === id ? [what] : []))
  }

  /** Submits a job of shop.py, and resolves once it is within its held step. */
  async hold(id: string): Promise<void> {
    await this.submit('shop', 'hold', id)
    await until(`job ${id} to be held`, () => this.effects(id).includes('held'))
  }

  /** Lets a held job go on, and checks that neither its handler nor a step nor its progress has been repeated. */
  async finishUndisturbed(id: string): Promise<void> {
    await writeFile(join(this.#folder, id), '')
    assert.equal(await this.node.jobs.result('shop', id, WAIT), 'done')
    await until('the last effect', () => this.effects(id).includes('last'))
    assert.deepEqual(this.effects(id), ['handler', 'first', 'held', 'last'])
    const updates = await Array.fromAsync(this.node.jobs.watch('shop', id))
    const progress = updates.flatMap((update) => (update.kind === 'progress' ? [update] : []))
    const shown = progress.filter(({ attempt }) => attempt === progress.at(-1)!.attempt)
    assert.equal(shown.map((update) => update.progress).join(' '), 'held released')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync()
  }

  #run(program: string, args: string[], env: NodeJS.ProcessEnv): Program {
    const child = spawn(program, args, { cwd: this.#folder, env: { ...process.env, ...env } })
    return this.#started.adopt(new Program(child), (started) => started.kill())
  }
}
