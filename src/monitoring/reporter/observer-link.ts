import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { decodeCall, encodeFrame, encodeReport } from '../../../protocols/monitoring/codec.ts'
import { Kind, MAX_FRAME_BYTES, MAX_REASON_CHARS, MAX_TEXT_CHARS } from '../../../protocols/monitoring/constants.ts'
import type { Answer, Call, Report } from '../../../protocols/monitoring/messages.ts'
import type { Link } from '../../links/types.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import { RateCap } from '../../telemetry/core/rate-cap.ts'
import { type OperationComponents, perform } from './operations.ts'
import type { Reporter, Watcher } from './reporter.ts'

const MAX_OPEN_CALLS = 16
/** Starting to watch makes the node measure itself, so a peer must not do it in a loop. */
const MAX_WATCHES_PER_SECOND = 20
const EMPTY = new Uint8Array(0)

export interface ObserverLinkComponents extends OperationComponents {
  authority: Pick<Authorizer, 'checkHost' | 'refusalOfHost'>
}

/** The reporting end of a link from an observer. It checks the permission for every call and every batch of reports. */
export class ObserverLink implements Watcher {
  readonly #link: Link
  readonly #reporter: Reporter
  readonly #components: ObserverLinkComponents
  readonly #nextId: () => string
  readonly #watches = new RateCap(MAX_WATCHES_PER_SECOND)
  #openCalls = 0
  #wasDenied = false

  constructor(link: Link, reporter: Reporter, components: ObserverLinkComponents, nextId: () => string) {
    this.#link = link
    this.#reporter = reporter
    this.#components = components
    this.#nextId = nextId
  }

  /** Throws `ERR_PROTOCOL`, `ERR_MALFORMED` or `ERR_LIMIT`. */
  frame(kind: number, body: Uint8Array): void {
    if (kind === Kind.watch) this.#watch()
    else if (kind === Kind.unwatch) this.#reporter.unwatch(this)
    else if (kind === Kind.call) this.#answer(decodeCall(body)).catch((error: Error) => this.#link.abort(error))
    else throw new MeshError('ERR_PROTOCOL', `Unexpected monitoring frame of kind ${kind}.`)
    this.#link.consumed(body.length)
  }

  /** Reports that a slow observer cannot take are dropped. */
  send(reports: readonly Report[]): void {
    if (this.#isDenied()) return
    for (const report of reports) {
      this.#offer(Kind.report, encodeReport(report, this.#nextId(), this.#components.clock.now()))
    }
  }

  #watch(): void {
    if (!this.#watches.admits(this.#components.clock.monotonic())) {
      throw new MeshError(
        'ERR_LIMIT',
        `The observer sent more than ${MAX_WATCHES_PER_SECOND} watch frames in a second.`
      )
    }
    if (!this.#isDenied()) this.#reporter.watch(this)
  }

  /** Observers keep asking in case the rules change, so only a link's first denial is reported as an event. */
  #isDenied(): boolean {
    const { authority, host } = this.#components
    const check = this.#wasDenied ? 'checkHost' : 'refusalOfHost'
    this.#wasDenied = authority[check]('admin', this.#link.peer, host.peer) !== undefined
    if (!this.#wasDenied) return false
    this.#reporter.unwatch(this)
    this.#offer(Kind.denied, EMPTY)
    return true
  }

  #offer(kind: number, body: Uint8Array): void {
    if (!this.#link.closed && this.#link.writable && body.length <= MAX_FRAME_BYTES) this.#link.send(kind, body, true)
  }

  async #answer(call: Call): Promise<void> {
    const { id } = call
    const { authority, host } = this.#components
    let end: Answer
    this.#openCalls++
    try {
      const refusal = authority.refusalOfHost('admin', this.#link.peer, host.peer)
      if (refusal !== undefined) throw refusal
      if (this.#openCalls > MAX_OPEN_CALLS) {
        throw new MeshError('ERR_OVERLOADED', `The node is already answering ${MAX_OPEN_CALLS} calls of this observer.`)
      }
      end = { id, value: await perform(this.#components, call, (value) => this.#write(Kind.item, { id, value })) }
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      end = { id, error: { code: code.slice(0, MAX_TEXT_CHARS), message: message.slice(0, MAX_REASON_CHARS) } }
    } finally {
      this.#openCalls--
    }
    // This does not wait for credit. An observer that never reads fills the link's queue, which resets the link.
    this.#link.send(Kind.end, encodeFrame(end), true)
  }

  async #write(kind: number, answer: Answer): Promise<void> {
    const body = encodeFrame(answer)
    if (body.length <= MAX_FRAME_BYTES && !this.#link.send(kind, body, true)) await this.#link.drained()
  }
}
