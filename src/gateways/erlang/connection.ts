/** An authenticated connection to an Erlang node: framing, write batching, backpressure and ticks. */

import type { Duplex } from 'node:stream'
import { AtomCache } from '../../../protocols/distributed-erlang/atom-cache.ts'
import { Header, LOCAL_FLAGS, PASS_THROUGH } from '../../../protocols/distributed-erlang/constants.ts'
import { FrameSplitter } from '../../../protocols/distributed-erlang/frame-splitter.ts'
import { writeMarked } from '../../../protocols/distributed-erlang/marks.ts'
import type { Addressee, Identity, Signal } from '../../../protocols/distributed-erlang/messages.ts'
import { readSignal } from '../../../protocols/distributed-erlang/signal-reader.ts'
import { SignalWriter, writeSendHead } from '../../../protocols/distributed-erlang/signal-writer.ts'
import { VERSION } from '../../../protocols/envelope/erlang-term/constants.ts'
import { malformed, TermInput } from '../../../protocols/envelope/erlang-term/input.ts'
import { TermOutput } from '../../../protocols/envelope/erlang-term/output.ts'
import type { Pid } from '../../../protocols/envelope/erlang-term/terms.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Flushable, FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import { FragmentAssembler } from './core/fragment-assembler.ts'

export interface ErlangConnectionOptions {
  socket: Duplex
  peer: Identity
  clock: Clock
  scheduler: FlushScheduler
  /** Silence in ms after which the peer counts as down (OTP's `net_ticktime`). */
  tickTime: number
  /** Size limit for one message, and for all incomplete fragmented messages together. */
  messageBytes: number
  /** Handles a signal. For kind 'send', `input` is positioned at the message. Throwing closes the connection. */
  signal: (signal: Signal, input: TermInput) => void
  /** Called once. */
  closed: (error: Error | undefined) => void
}

/** A larger batch is flushed at once, without waiting for the end of the event loop iteration. */
const MAX_BATCH_BYTES = 2 ** 20
/** Time allowed for flushing on close. */
const CLOSE_TIMEOUT_MS = 1_000
/** Allowance for the header and control message, on top of the message size limit. */
const CONTROL_BYTES = 2 ** 16

export class ErlangConnection implements Flushable {
  readonly peer: Identity
  /** Capabilities that both sides support. */
  readonly #flags: bigint
  readonly #out = new TermOutput(undefined, 0, writeMarked)
  readonly #signals: SignalWriter
  readonly #options: ErlangConnectionOptions
  readonly #frames: FrameSplitter
  readonly #atoms = new AtomCache()
  readonly #fragments: FragmentAssembler<readonly string[]>
  readonly #input = new TermInput()
  #scheduled = false
  #lastFlush = -1
  #drained: PromiseWithResolvers<void> | undefined
  #lastReadAt: number
  #wroteSinceTick = false
  #tick: Timer | undefined
  #paused = false
  /** Too much output is unsent. Reading is paused until the peer catches up. */
  #backlogged = false
  /** Unsent bytes at the last tick, and the monotonic time at which they last decreased. */
  #unsent = 0
  #lastProgressAt: number
  #closed = false

  constructor(options: ErlangConnectionOptions) {
    const { socket, peer, clock, messageBytes } = options
    this.#options = options
    this.peer = peer
    this.#flags = LOCAL_FLAGS & peer.flags
    this.#signals = new SignalWriter(this.#out, this.#flags)
    this.#frames = new FrameSplitter(4, messageBytes + CONTROL_BYTES)
    this.#fragments = new FragmentAssembler(messageBytes + CONTROL_BYTES)
    this.#lastReadAt = this.#lastProgressAt = clock.monotonic()
    this.#out.begin()
    socket.on('drain', () => this.#drain())
    socket.on('error', (error) => this.close(error))
    socket.on('close', () => this.close())
    this.#watch()
  }

  /** Starts reading. `rest` holds bytes that arrived after the handshake. */
  read(rest: Buffer): void {
    if (rest.length > 0) this.#read(rest)
    this.#options.socket.on('data', this.#read).resume()
  }

  /** Writer for control messages. Accessing it schedules a flush. */
  get signals(): SignalWriter {
    this.#schedule()
    return this.#signals
  }

  /** Sends one message. `head` encodes sender and receiver, and `write` the rest. If that throws, nothing is sent. */
  send<A, B>(head: Uint8Array, write: (out: TermOutput, first: A, second: B) => void, first: A, second?: B): void {
    const out = this.#out
    const start = out.written
    out.word(0)
    out.raw(head)
    try {
      write(out, first, second as B)
    } catch (error) {
      out.cut(start)
      throw error
    }
    out.patch(start, out.written - start - 4)
    if (out.written > MAX_BATCH_BYTES) this.flush()
    else this.#schedule()
  }

  /** Encodes the control message that precedes a send. */
  headOf(from: Pid, to: Addressee): Uint8Array {
    const out = new TermOutput()
    out.begin()
    writeSendHead(out, this.#flags, from, to)
    return out.end()
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#options.scheduler.schedule(this, this.#lastFlush)
  }

  flush(): void {
    this.#scheduled = false
    if (this.#closed || this.#out.written === 0) return
    this.#lastFlush = this.#options.scheduler.number
    this.#wroteSinceTick = true
    const batch = this.#out.end()
    this.#out.begin()
    const { socket, messageBytes } = this.#options
    if (socket.write(batch)) return
    this.#drained ??= Promise.withResolvers()
    // Replies have no local sender to slow down, so stop reading the requests that cause them.
    if (this.#backlogged || socket.writableLength <= MAX_BATCH_BYTES + 2 * messageBytes) return
    this.#backlogged = true
    this.#unsent = socket.writableLength
    this.#lastProgressAt = this.#options.clock.monotonic()
    socket.pause()
  }

  /** Resolves when the socket has drained. Undefined if it is writable now. */
  whenWritable(): Promise<void> | undefined {
    return this.#drained?.promise
  }

  #drain(): void {
    this.#drained?.resolve()
    this.#drained = undefined
    if (!this.#backlogged) return
    this.#backlogged = false
    this.#listen()
  }

  /** Stops reading, which applies backpressure to the peer. */
  pause(): void {
    if (this.#paused) return
    this.#paused = true
    this.#options.socket.pause()
  }

  resume(): void {
    if (!this.#paused) return
    this.#paused = false
    this.#listen()
  }

  #listen(): void {
    if (this.#paused || this.#backlogged || this.#closed) return
    this.#lastReadAt = this.#options.clock.monotonic()
    this.#options.socket.resume()
  }

  /** Without an error, pending output is flushed first. */
  close(error?: Error): void {
    if (this.#closed) return
    const { socket } = this.#options
    if (error === undefined) this.flush()
    this.#closed = true
    this.#tick?.cancel()
    if (error === undefined) this.#endSocket()
    else socket.destroy()
    this.#drain()
    this.#options.closed(error)
  }

  /** The timeout stops a peer that does not read from keeping the socket and the process alive. */
  #endSocket(): void {
    const { socket, clock } = this.#options
    const late = clock.after(CLOSE_TIMEOUT_MS, () => socket.destroy())
    socket.once('close', () => late.cancel()).end(() => socket.destroy())
  }

  /** Checks the peer's liveness, and sends a tick after a quarter of the tick time without output, as OTP does. */
  #watch(): void {
    const { clock, tickTime, socket } = this.#options
    this.#tick = clock.after(tickTime / 4, () => {
      const now = clock.monotonic()
      // Silence proves nothing while reading is paused.
      if (!this.#paused && !this.#backlogged && now - this.#lastReadAt > tickTime) {
        this.close(new MeshError('ERR_PEER_UNREACHABLE', `${this.peer.node} was silent for ${tickTime} ms`))
        return
      }
      if (this.#backlogged && socket.writableLength >= this.#unsent && now - this.#lastProgressAt > tickTime) {
        this.close(new MeshError('ERR_PEER_UNREACHABLE', `${this.peer.node} read nothing for ${tickTime} ms`))
        return
      }
      if (socket.writableLength < this.#unsent) this.#lastProgressAt = now
      this.#unsent = socket.writableLength
      if (!this.#wroteSinceTick && this.#drained === undefined) socket.write(TICK)
      this.#wroteSinceTick = false
      this.#watch()
    })
  }

  readonly #read = (chunk: Buffer): void => {
    this.#lastReadAt = this.#options.clock.monotonic()
    try {
      this.#frames.push(chunk, this.#frame)
    } catch (error) {
      this.close(error as Error)
    }
  }

  readonly #frame = (bytes: Buffer, from: number, to: number): void => {
    if (from === to) return
    const input = this.#input
    input.open(bytes, from, to)
    const first = input.byte()
    if (first === PASS_THROUGH) this.#signal(input, false)
    else if (first === VERSION) this.#headed(input, input.byte())
    else throw malformed('a version other than 131')
  }

  #headed(input: TermInput, header: number): void {
    if (header === Header.normal) {
      input.cached = this.#atoms.read(input)
      this.#signal(input, true)
    } else if (header === Header.firstFragment) {
      this.#firstFragment(input)
    } else if (header === Header.fragment) {
      this.#fragment(input)
    } else {
      throw malformed(`the header ${header}`)
    }
  }

  #signal(input: TermInput, headed: boolean): void {
    this.#options.signal(readSignal(input, headed), input)
  }

  #firstFragment(input: TermInput): void {
    const [sequence, count] = [readLong(input), readLong(input)]
    const atoms = this.#atoms.read(input)
    if (count > 1n) {
      this.#fragments.begin(sequence, count, atoms, rest(input))
      return
    }
    input.cached = atoms
    this.#signal(input, true)
  }

  #fragment(input: TermInput): void {
    const whole = this.#fragments.add(readLong(input), readLong(input), rest(input))
    if (whole === undefined) return
    const bytes = Buffer.concat(whole.parts)
    input.open(bytes, 0, bytes.length)
    input.cached = whole.head
    this.#signal(input, true)
  }
}

const TICK = new Uint8Array(4)

function readLong(input: TermInput): bigint {
  return (BigInt(input.word()) << 32n) | BigInt(input.word())
}

function rest(input: TermInput): Uint8Array {
  return input.take(input.limit - input.position)
}
