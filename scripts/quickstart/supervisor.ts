/** Starts, kills and stops the demo's host processes. */
import { type ChildProcess, fork } from 'node:child_process'
import { EventEmitter, on, once } from 'node:events'
import { join } from 'node:path'
import type { HostPlan } from './hosts.ts'
import type { Outcome, Reports } from './outcome.ts'

export type FromHost =
  | { kind: 'up'; pid: number; peerId: string; addresses: string[] }
  | { kind: 'progress'; done: number; total: number }
  | { kind: 'cut'; parts: number; connections: number }
  | { kind: 'outcome'; outcome: Outcome }
  | { kind: 'submit'; ids: string[] }
  | { kind: 'role'; isLeader: boolean }
  | { kind: 'collect'; reports: Reports }
  | { kind: 'failed'; error: string }

/** A host answers each of these with a message of the same kind, or with `'failed'`. */
type Question = { kind: 'submit' } | { kind: 'role' } | { kind: 'collect'; ids: string[] }

export type ToHost = Question | { kind: 'work' } | { kind: 'idle' } | { kind: 'stop' }

/** A host that has not stopped after this time is killed. */
const STOP_TIMEOUT_MS = 5_000

export interface Up {
  pid: number
  peerId: string
  addresses: string[]
}

export class SupervisedHost extends EventEmitter<{ message: [FromHost]; exit: [number | null] }> {
  readonly plan: HostPlan
  readonly dataDir: string
  /** One entry per start of the process. */
  readonly starts: Up[] = []
  /** The ids of the processes that `kill()` has ended. */
  readonly killed = new Set<number>()
  /** All hosts run the same program, so they share a compile cache. The environment may name another folder. */
  readonly #cache: { NODE_COMPILE_CACHE: string }
  #process: ChildProcess | undefined
  #stopped = false

  constructor(plan: HostPlan, parentDir: string) {
    super()
    this.#cache = { NODE_COMPILE_CACHE: join(parentDir, 'compiled') }
    this.plan = plan
    this.dataDir = join(parentDir, plan.name)
  }

  /** Resolves when the host is part of the mesh and its agents can be found. */
  async start(bootstrap: string[]): Promise<Up> {
    if (this.#stopped) throw new Error(`${this.plan.name} was stopped and cannot start again`)
    const args = [this.plan.name, this.dataDir, ...bootstrap]
    const child = fork(new URL('./host.ts', import.meta.url), args, { env: { ...this.#cache, ...process.env } })
    this.#process = child
    child.on('message', (message: FromHost) => this.emit('message', message))
    child.on('exit', (code) => this.emit('exit', code))
    const up = await new Promise<Up>((resolve, reject) => {
      child.once('exit', (code) => reject(new Error(`${this.plan.name} exited with code ${code} during start-up`)))
      child.once('message', (message: FromHost) => {
        if (message.kind === 'up') resolve({ pid: message.pid, peerId: message.peerId, addresses: message.addresses })
      })
    })
    this.starts.push(up)
    return up
  }

  /** A message to a host that has exited is dropped. The `exit` event reports that failure. */
  tell(message: ToHost): void {
    this.#process?.send(message, () => {})
  }

  async ask<Q extends Question>(question: Q): Promise<Extract<FromHost, { kind: Q['kind'] }>> {
    const messages = on(this, 'message', { close: ['exit'] })
    this.tell(question)
    for await (const [message] of messages) {
      if (message.kind === question.kind) return message
      if (message.kind === 'failed') throw new Error(message.error)
    }
    throw new Error(`${this.plan.name} exited before it answered "${question.kind}"`)
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    const exit = once(this, 'exit')
    this.killed.add(this.starts.at(-1)!.pid)
    this.#process?.kill('SIGKILL')
    await exit
  }

  async stop(): Promise<void> {
    this.#stopped = true
    const child = this.#process
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return
    const exit = once(child, 'exit')
    const killTimer = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS)
    this.tell({ kind: 'stop' })
    await exit
    clearTimeout(killTimer)
  }
}
