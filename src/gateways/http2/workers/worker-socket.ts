/** The gateway's end of a worker's channel: one WebSocket for its pulls and all its attempts. */

import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import {
  type Hello,
  MAX_ITEM_BYTES,
  parseChannelMessage,
  pingIntervalOf,
  type WorkerItem
} from '../../../../protocols/http2/channel.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import { checkWorkerLevel } from '../../../../protocols/http2/worker-level.ts'
import type { Version } from '../../../../protocols/level.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Assignment, Liveness } from './assignment.ts'
import { CarriedAttempts, type CarriedAttemptsHost } from './carried-attempts.ts'
import { ChannelOutbox, type ItemSink, SHORT_ITEM_BYTES } from './channel-outbox.ts'
import { MAX_RUNNING, type Pull, type WorkerPool } from './worker-pool.ts'

const HELLO_MS = 10_000
/** A worker that has been silent for this long gets no jobs until it speaks again. */
const SILENT_MS = 3_000
/** How long the leader may be silent before a worker takes its replicated jobs to another gateway. */
const STRANDED_MS = 5_000
/** How long the other side has to answer a close frame. */
const CLOSE_MS = 500
/** Above this much unsent data, only short items are sent. A worker that reads nothing is dropped at the maximum. */
const BACKLOG_BYTES = 4 * 2 ** 20
const MAX_BACKLOG_BYTES = 32 * 2 ** 20
/** The close code "going away" of RFC 6455. */
const GOING_AWAY = 1001

/** The part of a WebSocket that a channel uses. */
export interface MessageSocket extends ItemSink {
  readonly bufferedAmount: number
  on(event: 'message' | 'pong' | 'error' | 'close', listener: (message: Buffer) => void): unknown
  close(code: number): void
  terminate(): void
}

export interface WorkerSocketHost {
  readonly clock: Clock
  readonly limit: DecodeLimit
  /** The pool of this worker alone. Throws unless the caller may host the agent here. */
  poolOf(hello: Hello, socket: WorkerSocket): WorkerPool
  /** The pool that an earlier connection of this worker has left here. */
  knownPoolOf(hello: Hello): WorkerPool | undefined
  /** See `AssignmentRouter.silenceOfLeader`. */
  silenceOfLeader(): number
  /** Throws unless the caller may still host the agent. */
  checkHost(): void
  locate(id: string, instance: (() => Promise<string>) | undefined): Promise<Assignment | 'elsewhere' | 'over'>
  closed(): void
}

/** Invariant: the pool has one pull for each job that the worker has asked for and not been sent, unless it is silent. */
export class WorkerSocket implements CarriedAttemptsHost {
  readonly liveness: Liveness
  readonly #socket: MessageSocket
  readonly #host: WorkerSocketHost
  readonly #outbox: ChannelOutbox
  readonly #attempts = new CarriedAttempts(this)
  readonly #pulls = new Set<Pull>()
  #hello: Hello | undefined
  #pool: WorkerPool | undefined
  #sentJobs = 0
  #wantedJobs = 0
  /** In monotonic ms. */
  #heardAt: number
  readonly #openedAt: number
  #hasLevel = false
  #isSilent = false
  #isLeaving = false
  #isClosed = false
  #isFlushDue = false
  #timer: Timer

  constructor(socket: MessageSocket, host: WorkerSocketHost) {
    this.#socket = socket
    this.#host = host
    this.#outbox = new ChannelOutbox(socket, host.clock)
    this.#heardAt = this.#openedAt = host.clock.monotonic()
    this.liveness = { at: this.#heardAt }
    this.#timer = host.clock.after(HELLO_MS, () => this.close(new MeshError('ERR_USAGE', 'The worker sent no hello.')))
    socket.on('message', (message: Buffer) => this.#receive(message))
    socket.on('pong', () => {
      this.#outbox.onPong()
      this.#outbox.write()
    })
    socket.on('error', () => this.close())
    socket.on('close', () => {
      this.close()
      this.#timer.cancel()
    })
  }

  /** The worker then connects again, unless it was leaving. An `error` is sent to it first. */
  close(error?: unknown): void {
    if (this.#isClosed) return
    this.#outbox.dropWaiting()
    if (error !== undefined) this.send(JSON.stringify({ kind: 'error', problem: problemOf(error) }))
    this.#outbox.write()
    this.#isClosed = true
    this.#timer.cancel()
    this.#adjustPulls()
    this.#attempts.close()
    if (this.#isLeaving) this.#pool?.retire()
    else this.#pool?.disconnect(this)
    this.#host.closed()
    this.#timer = this.#host.clock.after(CLOSE_MS, () => this.#socket.terminate())
    this.#socket.close(GOING_AWAY)
  }

  send(item: string, job?: number): void {
    if (this.#isClosed) return
    this.#outbox.add(item, job)
    this.flushSoon()
  }

  fits(length: number): boolean {
    return length <= (this.#backlog > BACKLOG_BYTES ? SHORT_ITEM_BYTES : MAX_ITEM_BYTES)
  }

  get #backlog(): number {
    return this.#socket.bufferedAmount + this.#outbox.waitingLength
  }

  readonly flushSoon = (): void => {
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    this.#host.clock.endOfIteration(() => {
      this.#attempts.flush()
      this.#isFlushDue = false
      this.#outbox.write()
      if (this.#backlog > MAX_BACKLOG_BYTES) this.close()
    })
  }

  locate(id: string, follows: boolean): Promise<Assignment | 'elsewhere' | 'over'> {
    return this.#host.locate(id, follows ? async () => this.#openPool().instance() : undefined)
  }

  #receive(message: Buffer): void {
    if (this.#isClosed) return
    this.liveness.at = this.#heardAt = this.#host.clock.monotonic()
    this.#isSilent = false
    try {
      const items = parseChannelMessage(message, this.#host.limit)
      const bytes = Math.ceil(message.length / items.length)
      for (const item of items) this.#take(item, bytes)
      this.#adjustPulls()
    } catch (error) {
      this.close(error)
    }
  }

  #take(item: WorkerItem, bytes: number): void {
    if ((item.op === 'hello' || item.op === 'level') !== (this.#hello === undefined))
      throw new MeshError('ERR_USAGE', 'A channel begins with "hello", and has only one.')
    if (item.op === 'commands') this.#attempts.commands(item.job, item.request, bytes)
    else if (item.op === 'pull') this.#wantedJobs = item.until
    else if (item.op === 'part') this.#attempts.part(item)
    else if (item.op === 'attach') this.#attempts.attach(item.job, item.id)
    else if (item.op === 'detach') this.#attempts.detach(item.job)
    else if (item.op === 'leave') this.#leave()
    else if (item.op === 'level') this.#acceptLevel(item)
    else this.#greet(item)
  }

  #acceptLevel(version: Version): void {
    checkWorkerLevel(version)
    this.#hasLevel = true
    this.send('{"kind":"level"}')
  }

  /** A worker that reconnects while it drains says so in its first message, and must not be announced again. */
  #greet(hello: Hello): void {
    if (!this.#hasLevel) checkWorkerLevel({ level: 0 })
    this.#hello = hello
    this.#timer.cancel()
    this.#timer = this.#host.clock.after(pingIntervalOf(hello.lease), this.#tick)
    Promise.resolve()
      .then(() => {
        if (this.#isClosed) return undefined
        return this.#isLeaving ? this.#retireKnownPool() : this.#openPool().instance()
      })
      .then(() => {
        this.send('{"kind":"ready"}')
        this.#adjustPulls()
      })
      .catch((error: unknown) => this.close(error))
  }

  #openPool(): WorkerPool {
    if (this.#isClosed) throw new MeshError('ERR_LINK_CLOSED', 'The channel of the worker has closed.')
    if (this.#pool === undefined || this.#pool.isRetired) this.#pool = this.#host.poolOf(this.#hello!, this)
    return this.#pool
  }

  #retireKnownPool(): undefined {
    const pool = this.#host.knownPoolOf(this.#hello!)
    pool?.connect(this)
    pool?.retire()
  }

  #leave(): void {
    this.#isLeaving = true
    this.#adjustPulls()
    this.#pool?.retire()
    this.#attempts.withdrawUnconfirmed(true)
    this.send('{"kind":"left"}')
  }

  #adjustPulls(): void {
    const pool = this.#pool
    if (pool === undefined) return
    const takesJobs = !this.#isSilent && !this.#isLeaving && !this.#isClosed
    const wanted = takesJobs ? Math.min(MAX_RUNNING, this.#wantedJobs - this.#sentJobs) : 0
    for (const pull of this.#pulls) {
      if (this.#pulls.size <= wanted) break
      this.#pulls.delete(pull)
      pool.remove(pull)
    }
    if (this.#pulls.size >= wanted) return
    this.#host.checkHost()
    const added = Array.from({ length: wanted - this.#pulls.size }, () => this.#newPull())
    pool.add(added)
  }

  #newPull(): Pull {
    const pull: Pull = {
      leaseMs: this.#hello!.lease,
      isOver: () => false,
      take: (assignment, id, description) => {
        const job = ++this.#sentJobs
        const isSmall = this.fits(description.length)
        this.#pulls.delete(pull)
        assignment.awaitConfirmation(description.length + this.#backlog)
        if (isSmall) this.#attempts.add(job, id, assignment)
        else {
          assignment.description = description
          this.#attempts.offer(assignment)
        }
        this.send(`{"kind":"job","job":${job},${isSmall ? `"pulled":${description}` : `"id":"${id}"`}}`, job)
      }
    }
    this.#pulls.add(pull)
    return pull
  }

  /** The leader ends an attempt whose gateway it cannot reach, unless the worker turns to another gateway in time. */
  #isStranded(): boolean {
    if (!this.#attempts.hasReplicatedJob || this.#host.silenceOfLeader() < STRANDED_MS) return false
    // The voters may be away for all gateways, so the worker must not reconnect without a pause.
    return this.#host.clock.monotonic() - this.#openedAt >= STRANDED_MS / 2
  }

  readonly #tick = (): void => {
    const { clock } = this.#host
    const { lease } = this.#hello!
    const silence = clock.monotonic() - this.#heardAt
    if (silence > Math.max(lease, SILENT_MS) || this.#isStranded()) return void this.close()
    this.#timer = clock.after(pingIntervalOf(lease), this.#tick)
    this.#isSilent = silence > SILENT_MS
    if (this.#isSilent) {
      this.#adjustPulls()
      this.#attempts.withdrawUnconfirmed()
    }
    this.#attempts.forgetConfirmedOffers()
    // A takeover needs an instance, even for a worker that is leaving.
    if (this.#isLeaving && !this.#attempts.isAttaching) this.#pool?.retire()
    if (!this.#outbox.hasSent) this.#socket.send('[]')
    this.#outbox.hasSent = false
  }
}
