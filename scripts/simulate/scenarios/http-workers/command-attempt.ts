/** One attempt of a `CommandWorker`. Its handler does the same as that of a plain `Worker`. */

import { MAX_ITEM_BYTES } from '../../../../protocols/http2/channel.ts'
import { type CommandAnswer, HANDLER_FRAME, type WorkerEvent } from '../../../../protocols/http2/commands.ts'
import type { Response } from './balancer.ts'
import type { Connection, GatewayItem, Pulled } from './connection.ts'
import { type JobData, RETRY_MS, STEP_MS, STEPS, type Worker } from './worker.ts'

type Command = Record<string, unknown>

/** The worker's end of one connection. */
export class Channel {
  readonly attempts = new Map<number, CommandAttempt>()
  readonly connection: Connection
  heardAt: number
  isReady = false
  hasLeft = false
  receivedJobs = 0
  /** The highest `until` so far. */
  wantedJobs = 0
  lastAttached = 0

  constructor(connection: Connection, now: number) {
    this.connection = connection
    this.heardAt = now
  }

  send(...items: object[]): void {
    this.connection.send(items)
  }
}

export interface AttemptHost extends Worker {
  readonly usesChannel: boolean
  readonly channel: Channel | undefined
  readonly now: number
  sleep(ms: number): Promise<void>
  /** Repeats the request until a gateway answers it. */
  post(path: string, data?: unknown): Promise<Response>
  note(text: string): void
}

export class CommandAttempt {
  readonly pulled: Pulled
  readonly #worker: AttemptHost
  /** The channel that has offered the job. */
  readonly #origin: Channel | undefined
  #attached: { channel: Channel; job: number } | undefined
  #contact: number
  /** Progress that is stored is undefined. */
  #commands: (Command | undefined)[] = []
  #received = 0
  #sent = 0
  #cursor: string | undefined
  /** Where the request is that waits for events. */
  #heldAt: 'channel' | 'route' | undefined
  #reply: PromiseWithResolvers<GatewayItem> | undefined
  #isPushing = false
  #isOver = false
  #hasLeftBefore = false
  readonly #taken = new Set<string | number>()

  /** With `job`, it is attached to `origin`. */
  constructor(worker: AttemptHost, pulled: Pulled, origin?: Channel, job?: number) {
    this.pulled = pulled
    this.#worker = worker
    this.#origin = origin
    this.#contact = worker.now
    if (job === undefined) return
    this.#attached = { channel: origin!, job }
    origin!.attempts.set(job, this)
  }

  /** When a gateway has last extended the lease. */
  get contact(): number {
    return Math.max(this.#contact, this.#attached?.channel.heardAt ?? 0)
  }

  set contact(now: number) {
    this.#contact = now
  }

  async run(): Promise<void> {
    const { chance } = this.#worker.cluster
    // A job may have to wait for a slot.
    await this.#worker.sleep(chance.pick([0, 0, 0, 400]))
    this.#hasLeftBefore = this.#origin?.hasLeft === true
    for (let answer = await this.#poll(); answer !== undefined; answer = await this.#poll()) {
      this.#cursor = answer.cursor
      this.#received = Math.max(this.#received, answer.received)
      if (answer.resend) {
        this.#worker.note(`resends ${this.pulled.event.id}`)
        this.#commands = this.#commands.filter((command) => command !== undefined)
        this.#received = this.#sent = 0
      }
      for (let at = 0; at < answer.stored; at++)
        if (this.#commands[at]?.['op'] === 'progress') this.#commands[at] = undefined
      for (const event of answer.events) this.#take(event)
    }
    this.#isOver = true
    const { channel, job } = this.#attached ?? {}
    if (channel?.attempts.delete(job!)) channel.send({ op: 'detach', job })
  }

  receive(item: GatewayItem): void {
    if (item.kind === 'attached') {
      this.#attached = { channel: this.#worker.channel!, job: item.job! }
      this.#sent = 0
    } else if (item.kind !== 'answer') {
      this.#contact = this.contact
      this.#attached = undefined
      this.#isOver ||= item.kind === 'end'
    }
    this.#reply?.resolve(item)
  }

  push(): void {
    if (this.#heldAt === undefined || this.#cursor === undefined || this.#isPushing || this.#isOver) return
    if (this.#attached !== undefined && this.#fits) this.#write(true)
    else void this.#pushOnRoute()
  }

  async #pushOnRoute(): Promise<void> {
    const [commands, { length }, { isStopped }] = [this.#commands, this.#commands, this.#worker]
    this.#isPushing = true
    const answer = await this.#post(true)
    // A former holder has answered. The request on the channel is held without a limit, so it cannot make up for that.
    if (answer?.resend) await this.#worker.sleep(RETRY_MS)
    this.#isPushing = false
    if (answer !== undefined && commands === this.#commands) this.#received = Math.max(this.#received, answer.received)
    if (
      answer?.resend ||
      commands !== this.#commands ||
      commands.length > length ||
      isStopped !== this.#worker.isStopped
    )
      this.push()
  }

  get #fits(): boolean {
    return JSON.stringify(this.#commands.slice(this.#received)).length <= MAX_ITEM_BYTES
  }

  /** Resolves with undefined once the attempt is over. */
  async #poll(): Promise<CommandAnswer | undefined> {
    while (!this.#isOver) {
      const item = this.#fits ? await this.#pollChannel() : undefined
      this.#heldAt = undefined
      if (item?.kind === 'answer') return item as CommandAnswer
      if (item !== undefined && item.kind !== 'detached') continue
      this.#heldAt = 'route'
      return this.#post(false).finally(() => (this.#heldAt = undefined))
    }
    return undefined
  }

  async #pollChannel(): Promise<GatewayItem | undefined> {
    const worker = this.#worker
    if (this.#attached === undefined) {
      if (worker.usesChannel && !worker.channel?.isReady) await worker.sleep(worker.cluster.chance.pick([0, 300]))
      const { channel } = worker
      if (!channel?.isReady) return undefined
      channel.attempts.set(--channel.lastAttached, this)
      channel.send({ op: 'attach', job: channel.lastAttached, id: this.pulled.id })
    } else {
      this.#heldAt = 'channel'
      this.#write(false)
    }
    return (this.#reply = Promise.withResolvers()).promise
  }

  #write(push: boolean): void {
    const { channel, job } = this.#attached!
    channel.send({ op: 'commands', job, request: this.#request(Math.max(this.#sent, this.#received), push) })
    this.#sent = this.#commands.length
  }

  async #post(push: boolean): Promise<CommandAnswer | undefined> {
    const worker = this.#worker
    const { status, body } = await worker.post(`/jobs/${this.pulled.id}/commands`, this.#request(this.#received, push))
    worker.cluster.must([200, 204, 410].includes(status), 'a gateway accepts the commands of a worker', { body })
    this.#contact = worker.now
    if (status === 200) return JSON.parse(body)
    worker.note(`gets ${status} for ${this.pulled.event.id}`)
    return undefined
  }

  #request(first: number, push: boolean): object {
    const leave = this.#worker.isStopped ? 'drain' : undefined
    return { cursor: this.#cursor, first, commands: this.#commands.slice(first), push, leave }
  }

  #send(command: Command): void {
    this.#commands.push({ frame: HANDLER_FRAME, ...command })
    this.push()
  }

  /** A gateway that has taken the job over repeats events. */
  #take(event: WorkerEvent): void {
    if (event.kind === 'idle' || event.kind === 'abort' || event.kind === 'undo') return
    const key = event.kind === 'run' ? event.frame : event.call!
    if (this.#taken.has(key)) return
    this.#taken.add(key)
    if (event.kind === 'error') this.#send({ op: 'throw', after: event.call, causes: event.error && [event.call] })
    else if (event.kind === 'value') void this.#afterStep(event.call)
    else if (event.call !== undefined) void this.#runStep(event.frame, event.call - 1)
    else {
      const { id } = this.pulled.event
      this.#worker.cluster.must(!this.#hasLeftBefore, 'no job starts after its worker has left', { id })
      this.#worker.record(id)
      this.#send({ op: 'step', call: 1, name: '0' })
    }
  }

  async #runStep(frame: string, step: number): Promise<void> {
    const { id, data } = this.pulled.event
    this.#worker.record(`${id}/${step}`)
    await this.#worker.sleep(this.#worker.cluster.chance.pick(STEP_MS))
    this.#send({ op: 'return', frame, data: step === 1 ? (data as JobData).padding : step })
  }

  async #afterStep(after: number): Promise<void> {
    const { id, data } = this.pulled.event
    const { parts } = data as JobData
    for (let part = 0; part < parts; part++) {
      if (part > 0) await this.#worker.sleep(5)
      this.#send({ op: 'progress', after, data: (after - 1) * parts + part })
    }
    if (after === STEPS.length) this.#send({ op: 'return', after, data: id })
    else this.#send({ op: 'step', after, call: after + 1, name: String(after), timed: parts > 1 })
  }
}
