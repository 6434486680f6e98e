/** A worker that uses commands as the Python package does: over a channel if it has one, and otherwise on the routes. */

import { pingIntervalOf } from '../../../../protocols/http2/channel.ts'
import { PROTOCOL_LEVEL, RELEASE } from '../../../../protocols/level.ts'
import type { Response } from './balancer.ts'
import type { Cluster } from './cluster.ts'
import { type AttemptHost, Channel, CommandAttempt } from './command-attempt.ts'
import type { GatewayItem, Pulled } from './connection.ts'
import { AGENT, RETRY_MS, Worker } from './worker.ts'

/** It outlasts two requests in a row that end at the balancer's timeout. */
export const LEASE_MS = 15_000
const CONCURRENCY = 2
const NEVER = new Promise<never>(() => {})

export class CommandWorker extends Worker implements AttemptHost {
  readonly usesChannel: boolean
  channel: Channel | undefined
  readonly #name: string
  readonly #attempts = new Set<CommandAttempt>()
  /** Large jobs and pulls on the routes, each of which holds a slot. */
  #arrivals = 0
  #isDead = false

  constructor(cluster: Cluster, name: string, usesChannel: boolean) {
    super(cluster)
    this.#name = name
    this.usesChannel = usesChannel
  }

  get now(): number {
    return this.cluster.world.time.now
  }

  get isDone(): boolean {
    return this.#isDead || (this.isStopped && this.#attempts.size + this.#arrivals === 0)
  }

  /** The ids of the jobs that it has been sent, and whose attempts it has not seen end. */
  get jobs(): string[] {
    return Array.from(this.#attempts, ({ pulled }) => pulled.event.id)
  }

  override async run(): Promise<void> {
    void this.#keepLeases()
    while (this.usesChannel ? !this.isDone : !this.isStopped) {
      if (this.usesChannel) await this.#connect()
      else if (this.#free > 0)
        await this.#fetch(`/agents/${AGENT}/jobs?commands=true&level=${PROTOCOL_LEVEL}&lease=${LEASE_MS}&type=*`)
      await this.sleep(this.cluster.chance.pick([1, RETRY_MS]))
    }
  }

  override stop(): void {
    super.stop()
    this.channel?.send({ op: 'leave' })
    for (const attempt of this.#attempts) attempt.push()
  }

  /** No request or timer of a dead worker settles. */
  kill(): void {
    this.#isDead = true
    this.channel?.connection[this.cluster.chance.pick(['cut', 'stall'] as const)]()
  }

  async sleep(ms: number): Promise<void> {
    await this.cluster.balancer.sleep(ms)
    if (this.#isDead) await NEVER
  }

  async post(path: string, data?: unknown, wait?: number): Promise<Response> {
    for (;;) {
      await this.sleep(this.cluster.latency())
      const response = await this.cluster.balancer.post(path, data, wait ?? 1)
      await this.sleep(response.status < 500 ? this.cluster.latency() : RETRY_MS)
      if (response.status < 500) return response
    }
  }

  note(text: string): void {
    this.cluster.note(`${this.#name} ${text}`)
  }

  get #free(): number {
    return this.isStopped ? 0 : Math.max(0, CONCURRENCY - this.#attempts.size - this.#arrivals)
  }

  /** Resolves when the connection is lost. */
  async #connect(): Promise<void> {
    const connection = this.cluster.balancer.connect(AGENT, () => this.cluster.latency())
    if (connection === undefined) return
    const channel = (this.channel = new Channel(connection, this.now))
    const hello = { op: 'hello', worker: this.#name, concurrency: CONCURRENCY, lease: LEASE_MS }
    const closed = Promise.withResolvers<true>()
    connection.onClose = () => closed.resolve(true)
    connection.onItems = (items) => {
      if (this.channel !== channel || this.#isDead) return
      channel.heardAt = this.now
      for (const item of items) this.#take(channel, item)
    }
    const level = { op: 'level', level: PROTOCOL_LEVEL, release: RELEASE }
    channel.send(level, { ...hello, operations: [{ type: '*' }] }, ...(this.isStopped ? [{ op: 'leave' }] : []))
    do this.#pull()
    while (
      !(await Promise.race([closed.promise, this.sleep(pingIntervalOf(LEASE_MS))])) &&
      this.now - channel.heardAt < LEASE_MS / 3 &&
      !this.isDone
    )
    if (this.#isDead) return
    this.note('has no connection')
    this.channel = undefined
    connection.close()
    for (const attempt of channel.attempts.values()) attempt.receive({ kind: 'lost' })
  }

  /** Also serves as the ping. Jobs that go on after a wait take slots, so the credit sometimes falls. */
  #pull(): void {
    const { channel } = this
    if (channel === undefined) return
    const until = channel.receivedJobs + (this.cluster.chance.happens(0.1) ? 0 : this.#free)
    channel.wantedJobs = Math.max(channel.wantedJobs, until)
    channel.send({ op: 'pull', until })
  }

  #take(channel: Channel, item: GatewayItem): void {
    const { kind, job, pulled } = item
    const attempt = channel.attempts.get(job!)
    if (kind !== 'answer') this.note(`gets ${kind} ${job ?? ''} ${(pulled ?? attempt?.pulled)?.event.id ?? ''}`)
    this.cluster.must(kind !== 'error', 'a gateway accepts the items of a worker', { item })
    if (kind === 'ready') channel.isReady = true
    else if (kind === 'left') channel.hasLeft = true
    else if (kind === 'job') {
      this.cluster.must(++channel.receivedJobs <= channel.wantedJobs, 'a worker gets only the jobs that it asked for')
      this.cluster.must(!channel.hasLeft, 'a worker that has left gets no job')
      if (pulled === undefined) void this.#fetch(`/jobs/${item.id}/fetch`, channel)
      else void this.#start(pulled, channel, job)
    } else {
      if (kind === 'end' || kind === 'detached') channel.attempts.delete(job!)
      attempt?.receive(item)
    }
  }

  async #fetch(path: string, origin?: Channel): Promise<void> {
    this.#arrivals++
    const { status, body } = await this.post(path)
    this.#arrivals--
    if (status === 200) void this.#start(JSON.parse(body), origin)
  }

  async #start(pulled: Pulled, origin?: Channel, job?: number): Promise<void> {
    const attempt = new CommandAttempt(this, pulled, origin, job)
    this.#attempts.add(attempt)
    await attempt.run()
    this.#attempts.delete(attempt)
    this.#pull()
  }

  async #keepLeases(): Promise<void> {
    while (!this.isDone) {
      await this.sleep(1_000)
      for (const attempt of [...this.#attempts]) {
        if (this.now - attempt.contact < LEASE_MS / 3) continue
        await this.post(`/jobs/${attempt.pulled.id}/extend`, undefined, 0)
        attempt.contact = this.now
      }
    }
  }
}
