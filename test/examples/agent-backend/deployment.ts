import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { NodeOptions } from '../../../src/index.ts'
import { bundled } from '../../kit/bundled.ts'
import { ROOT, sourceProject } from '../../kit/project.ts'
import type { Model } from './model.ts'

const CLI = fileURLToPath(bundled(new URL('../../../src/cli/main.ts', import.meta.url)))
const LIBRARY = bundled(new URL('../../../src/index.ts', import.meta.url))

export const TOKENS = { app: 'app-token-of-the-test', reviewer: 'reviewer-token-of-the-test' }

export type Role = 'voter' | 'web' | 'worker'

/** The first line that `phoenix start --json` prints. */
interface Started {
  readonly peerId: string
  readonly multiaddrs: string[]
  readonly endpoints: string[]
}

interface Running {
  readonly role: Role
  readonly child: ChildProcess
  started?: Started
}

/** Runs a copy of the example with the commands of its README. Every port is chosen by the system. */
export class Deployment implements AsyncDisposable {
  /** The standard error of all processes. */
  readonly log: string[] = []
  readonly #running = new Map<string, Running>()
  readonly #project: AsyncDisposable & { path: string }
  readonly #model: Model

  private constructor(project: AsyncDisposable & { path: string }, model: Model) {
    this.#project = project
    this.#model = model
  }

  static async create(model: Model): Promise<Deployment> {
    const project = await sourceProject()
    await cp(join(ROOT, 'examples', 'agent-backend'), project.path, { recursive: true })
    // The bundle loads faster than the source.
    const entry = join(project.path, 'node_modules', 'phoenix-mesh')
    await writeFile(join(entry, 'index.js'), `export * from ${JSON.stringify(LIBRARY)}`)
    await writeFile(join(entry, 'package.json'), JSON.stringify({ type: 'module', exports: './index.js' }))
    for (const command of ['certificates create', 'certificates issue --roles voter web worker'])
      await promisify(execFile)(process.execPath, [CLI, ...command.split(' ')], { cwd: project.path })
    return new Deployment(project, model)
  }

  get path(): string {
    return this.#project.path
  }

  /** The URLs of the front ends, including those that are stopping. */
  get endpoints(): string[] {
    return this.#started('web').map(({ endpoints }) => endpoints[0]!)
  }

  get #bootstrap(): string[] {
    return this.#started('voter').map(({ multiaddrs }) => multiaddrs[0]!)
  }

  /** The options of a node that has a role's certificate and applies no rules of its own. */
  optionsOf(role: Role): NodeOptions {
    const file = (name: string): string => join(this.path, 'certificates', name)
    const certificate = { cert: file(`${role}.crt`), key: file(`${role}.key`), ca: file('ca.crt') }
    return { bootstrap: this.#bootstrap, security: { certificate } }
  }

  async start(role: Role, name: string): Promise<Started> {
    const flags = {
      voter: ['--data', `data/${name}`],
      web: ['--no-data', '--http', '127.0.0.1:0'],
      worker: ['--no-data']
    }[role]
    const env = {
      ...process.env,
      PHOENIX_BOOTSTRAP: this.#bootstrap.join(),
      PHOENIX_LOG_LEVEL: 'info',
      APP_TOKEN: TOKENS.app,
      REVIEWER_TOKEN: TOKENS.reviewer,
      MODEL_URL: this.#model.urlFor(name),
      DIGEST_CRON: '*/2 * * * * *'
    }
    const args = [CLI, 'start', '--config', `${role}.yaml`, '--name', name, '--json', ...flags]
    const child = spawn(process.execPath, args, { cwd: this.path, env, stdio: ['ignore', 'pipe', 'pipe'] })
    const running: Running = { role, child }
    this.#running.set(name, running)
    createInterface(child.stderr).on('line', (line) => this.log.push(`${name}: ${line}`))
    for await (const line of createInterface(child.stdout)) {
      running.started = JSON.parse(line) as Started
      return running.started
    }
    assert.fail(`${name} did not start:\n${this.log.slice(-5).join('\n')}`)
  }

  async stop(name: string, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const { child } = this.#running.get(name)!
    assert(child.kill(signal), `${name} had exited with code ${child.exitCode}`)
    const [code] = await once(child, 'exit')
    this.#running.delete(name)
    assert.equal(code, signal === 'SIGTERM' ? 0 : null, `the exit code of ${name}`)
  }

  #started(role: Role): Started[] {
    return [...this.#running.values()].flatMap((running) => (running.role === role && running.started) || [])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const killed = [...this.#running.values()].filter(({ child }) => child.kill('SIGKILL'))
    await Promise.all(killed.map(({ child }) => once(child, 'exit')))
    await this.#project[Symbol.asyncDispose]()
  }
}
