/** Carries the commands of a worker's handler to its stand-in, and the events back, each once and in order. */

import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import {
  type Command,
  type CommandAnswer,
  type CommandRequest,
  formatCursor,
  type WorkerEvent
} from '../../../../protocols/http2/commands.ts'
import type { Clock } from '../../../base/ports.ts'
import { formatSize } from '../../../base/units.ts'
import type { PortableRun } from '../../../messaging/point-to-point/inbound.ts'
import type { HandlerAdapter } from '../../../messaging/step.ts'
import { RemoteHandler, type RemoteHandlerComponents } from './remote-handler.ts'
import { membersOf } from './worker-values.ts'

/** Bounds the commands that have not taken effect. After a move they are those of the whole attempt. */
const MAX_PENDING_BYTES = 256 * 2 ** 20

export interface CommandChannelComponents
  extends Pick<RemoteHandlerComponents, 'context' | 'job' | 'isRequest' | 'steps'> {
  readonly id: string
  readonly clock: Clock
  readonly run: PortableRun | undefined
  /** Runs code in the trace of the job. */
  inTrace<T>(run: () => T): T
  /** There is a new event for the worker. */
  readable(): void
  /** The handler has begun. */
  started(result: Promise<unknown>): void
}

/**
 * The rules for steps expect a handler to make its next calls in the event loop iteration in which it gets an outcome.
 * For this run, an iteration therefore lasts until the worker has acknowledged all events and sent its reactions.
 */
export class CommandChannel implements HandlerAdapter {
  readonly handler: RemoteHandler
  readonly isInProcess = false
  readonly callsByName = false
  readonly mayChangeNode: boolean
  readonly roundTripMs = 50
  isLeaving = false
  readonly #components: CommandChannelComponents
  readonly #id: string
  #formerChannel: string | undefined
  /** The events that the worker has not acknowledged, as JSON, and the number of the first. */
  readonly #events: string[] = []
  #firstEvent = 0
  /** The worker may still react to the events below this number. */
  #awaitedEvents = 0
  #hasEvents: PromiseWithResolvers<void> | undefined
  readonly #deferred: (() => void)[] = []
  /** The commands whose batch is incomplete, and the number of the first. */
  readonly #batch: Command[] = []
  #taken = 0
  readonly #sizes = new Map<Command, number>()
  #pendingBytes = 0
  /** The progress commands that another gateway has stored already, and those that wait in their frames. */
  #repeatedParts = 0
  #pendingParts = 0
  readonly #expiredFrames = new Set<string>()
  #stored = { commands: 0, parts: 0 }
  #isStoring = false
  #hasNewParts = false
  /** The steps among the first commands, which are all earlier ones if the job has moved here. */
  #firstSteps: number[] | undefined
  #wantsToLeave = false
  #isClosed = false

  constructor(components: CommandChannelComponents) {
    this.#components = components
    this.#id = components.id
    this.mayChangeNode = components.run !== undefined
    this.handler = new RemoteHandler({
      ...components,
      emit: (event) => this.#emit(event),
      applied: (command) => this.#forget(command),
      advanced: () => this.#leaveIfDue()
    })
    if (components.job !== undefined) components.job.adapter = this
  }

  whenCaughtUp(callback: () => void): void {
    if (this.#firstEvent < this.#awaitedEvents && !this.#isClosed) this.#deferred.push(callback)
    else callback()
  }

  idle(): void {
    this.#emit({ kind: 'idle' })
  }

  /** The worker will send nothing more, so the run no longer waits for it. */
  close(): void {
    this.#isClosed = true
    this.handler.close()
    this.#runDeferred()
  }

  /** Whether the worker has turned to another gateway since this one has asked for its commands, or has taken some. */
  isSuperseded({ cursor, push }: CommandRequest): boolean {
    if (push || cursor === undefined || cursor.channel === this.#id) return false
    const hasBegun = this.#firstSteps !== undefined || this.#batch.length > 0
    return hasBegun || cursor.channel !== (this.#formerChannel ??= cursor.channel)
  }

  /** Returns false if the commands were meant for another gateway. Throws `ERR_USAGE` or `ERR_LIMIT`. */
  receive(request: CommandRequest, bytes: number): boolean {
    const { cursor, first, commands, more } = request
    const received = this.#taken + this.#batch.length
    if (cursor !== undefined && cursor.channel !== this.#id) return false
    if (first > received) throw new MeshError('ERR_USAGE', `The next command has the number ${received}, not ${first}.`)
    if (this.#pendingBytes + bytes > MAX_PENDING_BYTES)
      throw new MeshError('ERR_LIMIT', `More than ${formatSize(MAX_PENDING_BYTES)} of commands wait for their turn.`)
    for (const command of commands.slice(received - first)) {
      const size = Math.floor(bytes / commands.length)
      this.#batch.push(command)
      this.#sizes.set(command, size)
      this.#pendingBytes += size
      if (command.op === 'progress') this.#pendingParts++
    }
    if (!more) this.#take(request)
    return true
  }

  get isReadable(): boolean {
    return this.#events.length > 0
  }

  /** Resolves once there is an event for the worker. */
  whenReadable(): Promise<void> {
    return this.isReadable ? Promise.resolve() : (this.#hasEvents ??= Promise.withResolvers()).promise
  }

  /** A `CommandAnswer` as JSON. */
  answer({ cursor, more, push }: CommandRequest): string {
    const isOwn = (cursor?.channel ?? this.#id) === this.#id
    const events = isOwn && !more && !push ? this.#events : []
    // Until this gateway has taken commands, the counts of the former one stand.
    const hasBegun = isOwn && this.#firstSteps !== undefined
    const parts = hasBegun ? this.#stored.parts : (cursor?.parts ?? 0)
    const steps = hasBegun ? (this.#components.job?.steps?.journal.loaded ?? 0) : (cursor?.steps ?? 0)
    const answer: Omit<CommandAnswer, 'events'> = {
      cursor: formatCursor({ channel: this.#id, events: this.#firstEvent + events.length, parts, steps }),
      received: isOwn ? this.#taken + this.#batch.length : 0,
      stored: isOwn ? this.#stored.commands : 0,
      ...(!isOwn && { resend: true })
    }
    return `{"events":[${events.join()}],${JSON.stringify(answer).slice(1)}`
  }

  #take({ cursor, first, commands: { length }, busy = false, leave }: CommandRequest): void {
    const { clock, run, job } = this.#components
    // A request that a later one has overtaken has no news but its cursor.
    if (first + length >= this.#taken) {
      const commands = this.#batch.splice(0, first + length - this.#taken)
      this.#taken += commands.length
      if (this.#firstSteps === undefined) {
        this.#firstSteps = commands.flatMap((command) => (command.op === 'step' ? command.call : []))
        this.#stored.parts = cursor?.parts ?? 0
        this.#repeatedParts = (run?.nextPart() ?? 0) - this.#stored.parts
        if (cursor !== undefined) job?.steps?.beganAt(cursor.steps)
        this.#start()
      }

      const fresh = commands.filter((command) => !(this.#isNeedless(command) && this.#forget(command)))
      this.handler.take(fresh, busy)
      this.#hasNewParts ||= commands.some(({ op }) => op === 'progress')
      this.#noteStored()
    }
    this.#firstEvent += this.#events.splice(0, (cursor?.events ?? 0) - this.#firstEvent).length
    if (this.#firstEvent >= this.#awaitedEvents) this.#runDeferred()
    this.#wantsToLeave ||= leave !== undefined
    if (this.#wantsToLeave) clock.endOfIteration(() => this.#leaveIfDue())
  }

  /** Call for each command in order. No gateway stores the progress of a function that has timed out, so it is not counted. */
  #isNeedless({ op, frame }: Command): boolean {
    if (op === 'expire') this.#expiredFrames.add(frame)
    return op === 'progress' && (this.#expiredFrames.has(frame) || this.#repeatedParts-- > 0)
  }

  #runDeferred(): void {
    for (const callback of this.#deferred.splice(0))
      this.#components.clock.endOfIteration(() => this.whenCaughtUp(callback))
  }

  #start(): void {
    const { job, context, started, inTrace } = this.#components
    const loaded = Promise.resolve(job?.loadSteps())
    started(
      loaded.then(() => {
        context.signal.throwIfAborted()
        return inTrace(() => this.handler.run())
      })
    )
  }

  #forget(command: Command): true {
    this.#pendingBytes -= this.#sizes.get(command)!
    this.#sizes.delete(command)
    if (command.op === 'progress') this.#pendingParts--
    return true
  }

  #noteStored(): void {
    const { run } = this.#components
    if (!this.#hasNewParts || this.#isStoring || this.#pendingParts > 0) return
    const mark = { commands: this.#taken, parts: run?.nextPart() ?? 0 }
    this.#isStoring = true
    this.#hasNewParts = false
    void Promise.resolve(run?.stored(false)).then(() => {
      this.#isStoring = false
      this.#stored = mark
      this.#noteStored()
    })
  }

  /** A stopping worker starts no step. After a move, that must not hold back the steps that it is running. */
  #leaveIfDue(): void {
    if (!this.#wantsToLeave || this.isLeaving || this.handler.isBehind(this.#firstSteps!)) return
    this.isLeaving = true
    this.#components.job?.leave()
  }

  #emit(event: WorkerEvent): void {
    try {
      this.#events.push(toPlainText(event))
    } catch (error) {
      // A handler on a node has produced a value or an error that JSON cannot hold.
      this.#events.push(toPlainText({ kind: 'error', call: (event as { call: number }).call, error: membersOf(error) }))
    }
    if (event.kind !== 'idle') this.#awaitedEvents = this.#firstEvent + this.#events.length
    this.#hasEvents?.resolve()
    this.#hasEvents = undefined
    this.#components.readable()
  }
}
