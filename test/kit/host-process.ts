import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import type { Node, NodeOptions } from '../../src/index.ts'
import { bundled } from './bundled.ts'
import type { FromHost, Script, ToHost } from './script.ts'
import type { DiskFaults } from './volatile-disk.ts'

const HOST = new URL('./host.ts', import.meta.url)

type Arguments<Command> = Command extends (node: Node, ...args: infer Args) => unknown ? Args : never

/**
 * A node in a child process that tests can call, suspend, resume and kill.
 *
 * @example
 * await using host = await hostProcess<typeof import('./scripts.ts')>(scriptUrl, { bootstrap })
 * await host.call('worker', 'steady')
 * host.kill()
 */
export class HostProcess<S extends Script> implements AsyncDisposable {
  readonly #child: ChildProcess
  readonly #calls = new Map<number, PromiseWithResolvers<unknown>>()
  #next = 0
  #up = Promise.withResolvers<{ peerId: string; addresses: string[] }>()
  peerId = ''
  addresses: string[] = []

  constructor(script: URL, options: NodeOptions, faults?: DiskFaults, namespace?: string, heapMiB?: number) {
    const given = [
      bundled(script).href,
      JSON.stringify(options),
      ...(faults === undefined ? [] : [JSON.stringify(faults)])
    ]
    this.#child = fork(bundled(HOST), given, {
      serialization: 'advanced',
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      ...(heapMiB !== undefined && { execArgv: [...process.execArgv, `--max-old-space-size=${heapMiB}`] }),
      // `ip` execs the command, so killing the child kills the node.
      ...(namespace !== undefined && {
        execPath: 'ip',
        execArgv: ['netns', 'exec', namespace, process.execPath, ...process.execArgv]
      })
    })
    this.#child.on('message', (message: FromHost) => this.#heard(message))
    this.#child.on('exit', (code, signal) => this.#gone(new Error(`the host ended with ${code ?? signal}`)))
  }

  get exited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null
  }

  get exitCode(): number | null {
    return this.#child.exitCode
  }

  async up(): Promise<this> {
    ;({ peerId: this.peerId, addresses: this.addresses } = await this.#up.promise)
    return this
  }

  /** Calls an export of the script in the child process and resolves with its result. */
  call<Name extends keyof S & string>(name: Name, ...args: Arguments<S[Name]>): Promise<Awaited<ReturnType<S[Name]>>> {
    const call = this.#next++
    const answer = Promise.withResolvers<unknown>()
    this.#calls.set(call, answer)
    this.#child.send({ call, name, args } satisfies ToHost)
    return answer.promise as Promise<Awaited<ReturnType<S[Name]>>>
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    if (this.exited) return
    const exit = once(this.#child, 'exit')
    this.#child.kill('SIGKILL')
    await exit
  }

  /** The process stops running but its sockets stay open: the half-open connection. */
  freeze(): void {
    this.#child.kill('SIGSTOP')
  }

  thaw(): void {
    this.#child.kill('SIGCONT')
  }

  async exit(): Promise<void> {
    if (!this.exited) await once(this.#child, 'exit')
  }

  [Symbol.asyncDispose](): Promise<void> {
    // A test that has failed no longer awaits its calls. Their rejections would hide its error.
    for (const { promise } of this.#calls.values()) promise.catch(() => {})
    return this.kill()
  }

  #heard(message: FromHost): void {
    if (message.kind === 'up') this.#up.resolve(message)
    else if (message.kind === 'refused') this.#up.reject(Object.assign(new Error(), message.error))
    else {
      const answer = this.#calls.get(message.call)
      this.#calls.delete(message.call)
      if (message.kind === 'returned') answer?.resolve(message.value)
      else answer?.reject(Object.assign(new Error(message.error.message), { code: message.error.code }))
    }
  }

  #gone(error: Error): void {
    this.#up.reject(error)
    for (const answer of this.#calls.values()) answer.reject(error)
    this.#calls.clear()
  }
}

/**
 * Starts a host and waits until it listens and has joined any bootstrap peer. With `faults`, even `{}`, a kill loses
 * unsynced writes. `namespace` selects a network namespace.
 */
export function hostProcess<S extends Script>(
  script: URL,
  options: NodeOptions = {},
  faults?: DiskFaults,
  namespace?: string
): Promise<HostProcess<S>> {
  return new HostProcess<S>(script, options, faults, namespace).up()
}
