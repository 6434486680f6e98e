/** Runs programs over the route `commands`, as a worker in any language would. */

import { AsyncLocalStorage } from 'node:async_hooks'
import {
  type CommandAnswer,
  HANDLER_FRAME,
  type LateUndo,
  type WorkerEvent
} from '../../../../protocols/http2/commands.ts'
import { PROTOCOL_LEVEL } from '../../../../protocols/level.ts'
import { membersOf } from '../../../../src/gateways/http2/workers/worker-values.ts'
import type { Response } from '../http-workers/balancer.ts'
import { type Call, Interpreter, type Notification, type Runtime, type StepCallOptions } from './interpreter.ts'
import type { Ledger } from './ledger.ts'
import { Limiter } from './limiter.ts'
import { AGENT, DELAY_MS, ESTIMATE, type JobData, optionsOf, PERMITS, type Verdict } from './program.ts'

/** It outlasts two requests in a row that end at the balancer's timeout, because their gateways have crashed. */
const LEASE_MS = 15_000
const NEVER = (): Promise<never> => new Promise(() => {})
/** Ends a function whose call will get no outcome, because the attempt is ending. */
const INTERRUPTED = new Error('The attempt is ending.')

interface WorkerEnvironment {
  readonly ledger: Ledger
  /** Repeats the request until a gateway answers it. */
  post(path: string, data: unknown, wait: number): Promise<Response>
  sleep(ms: number): Promise<void>
  /** Resolves at the end of the event loop iteration. */
  quiet(): Promise<void>
}

/** A process that runs any number of jobs at a time. */
export class CommandWorker {
  readonly name: string
  readonly limiter: Limiter = new Limiter(PERMITS.process)
  readonly #attempts = new Set<RemoteAttempt>()
  isLeaving = false
  readonly #environment: WorkerEnvironment
  #isDead = false

  constructor(name: string, environment: WorkerEnvironment) {
    const unlessDead = async <T>(work: () => Promise<T>): Promise<T> => {
      const result = await (this.#isDead ? NEVER() : work())
      return this.#isDead ? NEVER() : result
    }
    this.name = name
    this.#environment = {
      ...environment,
      post: (path, data, wait) => unlessDead(() => environment.post(path, data, wait)),
      sleep: (ms) => unlessDead(() => environment.sleep(ms))
    }
  }

  async run(): Promise<void> {
    while (!this.isLeaving) {
      const path = `/agents/${AGENT}/jobs?commands=true&level=${PROTOCOL_LEVEL}&lease=${LEASE_MS}`
      const { status, body } = await this.#environment.post(path, undefined, 1)
      if (status !== 200) continue
      const attempt = new RemoteAttempt(this, this.#environment, JSON.parse(body))
      this.#attempts.add(attempt)
      void attempt.run().then(() => this.#attempts.delete(attempt))
    }
  }

  get hasOrphans(): boolean {
    return this.#attempts.values().some((attempt) => attempt.hasOrphans)
  }

  leave(): void {
    this.isLeaving = true
    for (const attempt of this.#attempts) void attempt.push()
  }

  /** No request or timer of a dead worker settles. */
  kill(): void {
    this.#isDead = true
  }
}

interface Frame {
  readonly id: string
  after?: number
  isReacting: boolean
  hasEnded: boolean
}

interface OpenCall extends PromiseWithResolvers<unknown> {
  readonly frame: Frame
  readonly path: string
  readonly work?: (key: string) => Promise<unknown>
  readonly options?: StepCallOptions
  /** The value of its function. */
  returned?: Promise<unknown>
  isOpen: boolean
}

interface Pulled {
  readonly id: string
  readonly event: { readonly id: string; readonly data: JobData }
}

type Members = Record<string, unknown>

class RemoteAttempt implements Runtime {
  readonly #worker: CommandWorker
  readonly #environment: WorkerEnvironment
  readonly #pulled: Pulled
  readonly #frame = new AsyncLocalStorage<Frame>()
  readonly #frames = new Map<string, Frame>()
  readonly #calls: OpenCall[] = []
  readonly #sources = new Map<unknown, number>()
  readonly #abort = new AbortController()
  #commands: (Members | undefined)[] = []
  #received = 0
  #cursor: string | undefined
  #isReacting = true
  #isPushing = false

  constructor(worker: CommandWorker, environment: WorkerEnvironment, pulled: Pulled) {
    this.#worker = worker
    this.#environment = environment
    this.#pulled = pulled
  }

  async run(): Promise<void> {
    for (;;) {
      this.#isReacting = false
      const { status, body } = await this.#post(false)
      if (status !== 200) return this.#stop(status, body)
      const { cursor, resend, received, stored, events }: CommandAnswer = JSON.parse(body)
      this.#cursor = cursor
      this.#received = resend ? 0 : Math.max(this.#received, received)
      if (resend) this.#commands = this.#commands.filter((command) => command !== undefined)
      if (resend) this.#environment.ledger.undos.resent(this.#pulled.event.data.path)
      if (resend) this.#environment.ledger.note(`${this.#worker.name} resends ${this.#pulled.event.data.path}`)
      for (let at = 0; at < stored; at++) if (this.#commands[at]?.['op'] === 'progress') this.#commands[at] = undefined
      this.#isReacting = true
      for (const event of events) this.#take(event)
      await this.#environment.quiet()
    }
  }

  get hasOrphans(): boolean {
    return this.#calls.some(({ isOpen, frame }) => isOpen && frame.hasEnded && frame.id !== HANDLER_FRAME)
  }

  async push(): Promise<void> {
    await this.#environment.quiet()
    if (this.#isReacting || this.#isPushing || this.#cursor === undefined || this.#abort.signal.aborted) return
    const [commands, { length }, { isLeaving }] = [this.#commands, this.#commands, this.#worker]
    this.#isPushing = true
    const { status, body } = await this.#post(true)
    this.#isPushing = false
    if (status === 200 && commands === this.#commands)
      this.#received = Math.max(this.#received, JSON.parse(body).received)
    if (commands !== this.#commands || commands.length > length || isLeaving !== this.#worker.isLeaving)
      void this.push()
  }

  #post(push: boolean): Promise<Response> {
    for (const frame of this.#frames.values()) frame.isReacting = false
    const commands = this.#commands.slice(this.#received)
    const leave = this.#worker.isLeaving ? 'drain' : undefined
    const body = { cursor: this.#cursor, first: this.#received, commands, push, leave }
    return this.#environment.post(`/jobs/${this.#pulled.id}/commands`, body, 1)
  }

  #stop(status: number, body: string): void {
    const { detail, undo = [] }: { detail?: string; undo?: LateUndo[] } = body === '' ? {} : JSON.parse(body)
    if (status !== 204 && status !== 410)
      this.#environment.ledger.violate('a gateway accepts the commands of a worker', this.#pulled.event.data.path, {
        body
      })
    this.#abort.abort(new Error(detail))
    for (const { call, idempotencyKey } of undo) {
      const { returned, options } = this.#calls[call - 1]!
      void returned?.then((value) => options!.undo!(value, idempotencyKey)).catch(() => {})
    }
  }

  #take(event: WorkerEvent): void {
    if (event.kind === 'idle' || event.kind === 'abort') return
    const call = this.#calls[event.call! - 1]!
    if (event.kind === 'value' || event.kind === 'error') {
      if (!call.isOpen) return
      call.isOpen = false
      Object.assign(call.frame, { after: event.call, isReacting: true })
      if (event.kind === 'value') call.resolve(event.name ? { name: event.name, data: event.data } : event.data)
      else if (event.error === undefined) call.reject(INTERRUPTED)
      else {
        const error = errorOf(event.error)
        this.#sources.set(error, event.call)
        call.reject(error)
      }
    } else if (!this.#frames.has(event.frame)) {
      const key = event.idempotencyKey!
      if (event.frame === HANDLER_FRAME) this.#enter(event.frame, () => this.#handle())
      else if (event.kind === 'undo') this.#enter(event.frame, () => call.options!.undo!(event.data, key))
      else this.#enter(event.frame, () => (call.returned = call.work!(key)), call.options!.timeout)
    }
  }

  #handle(): Promise<unknown> {
    const { id, data } = this.#pulled.event
    const observer = this.#environment.ledger.started(id, data, this.#worker.name, this.#abort.signal)
    return new Interpreter(this, observer).run(data)
  }

  #enter(id: string, work: () => Promise<unknown>, timeout?: number): void {
    const frame = { id, isReacting: true, hasEnded: false }
    const end = (command: Members): void => {
      if (!frame.hasEnded) this.#send(command, frame)
      frame.hasEnded = true
    }
    this.#frames.set(id, frame)
    if (timeout !== undefined) void this.sleep(timeout).then(() => end({ op: 'expire' }))
    this.#frame.run(frame, work).then(
      (data) => end({ op: 'return', data }),
      (error: unknown) => {
        const isOwn = error !== INTERRUPTED && !this.#sources.has(error)
        end({ op: 'throw', error: isOwn ? membersOf(error) : undefined, causes: this.#causesOf(error) })
      }
    )
  }

  #causesOf(error: unknown): number[] {
    if (this.#sources.has(error)) return [this.#sources.get(error)!]
    const { cause, errors = [] } = error as AggregateError
    return [cause, ...errors].flatMap((one) => (one === undefined ? [] : this.#causesOf(one)))
  }

  #send(command: Members, frame: Frame = this.#frame.getStore()!): void {
    this.#commands.push({ ...command, frame: frame.id, after: frame.after })
    void this.push()
  }

  #call(command: Members, parts: Pick<OpenCall, 'path' | 'work' | 'options'>): Promise<unknown> {
    const frame = this.#frame.getStore()!
    const call = { ...Promise.withResolvers<unknown>(), ...parts, frame, isOpen: true }
    this.#send({ ...command, call: this.#calls.push(call), timed: !frame.isReacting })
    frame.isReacting = true
    return call.promise
  }

  step({ name, path }: Call, work: (key: string) => Promise<unknown>, options: StepCallOptions): Promise<unknown> {
    const { retries, timeout, undo } = options
    const uses = options.uses ? ESTIMATE : undefined
    return this.#call({ op: 'step', name, retries, timeout, uses, undo: undo !== undefined }, { path, work, options })
  }

  wait(name: string, names: readonly string[], ms: number | undefined, path: string): Promise<Notification | void> {
    return this.#call({ op: names.length === 0 ? 'sleep' : 'wait', name, names, ms }, { path }) as Promise<void>
  }

  decided(rivals: readonly string[]): void {
    for (const [index, { path, isOpen, frame }] of this.#calls.entries())
      if (isOpen && rivals.includes(path)) this.#send({ op: 'drop', call: index + 1 }, frame)
  }

  child({ name, path }: Call, data: JobData): Promise<unknown> {
    const query = Object.entries(optionsOf(data.program)).map((option) => option.join('='))
    return this.#call({ op: 'child', name, agent: AGENT, query: query.join('&'), data }, { path })
  }

  progress(_: Call, data: string): void {
    this.#send({ op: 'progress', data })
  }

  limit(work: () => Promise<unknown>): Promise<unknown> {
    return this.#worker.limiter.run(work, this.#abort.signal)
  }

  end(op: Verdict): void {
    this.#send({ op, ms: DELAY_MS })
  }

  sleep(ms: number): Promise<void> {
    return this.#environment.sleep(ms)
  }
}

function errorOf({ cause, ...members }: { cause?: object }): Error {
  return Object.assign(new Error(), members, cause && { cause: errorOf(cause) })
}
