/** Implements the Admission port: the exchange of certificate proofs on each new libp2p connection. */

import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { MeshError } from '../../protocols/errors.ts'
import { INVITATIONS } from '../../protocols/invitations/constants.ts'
import { LEVEL } from '../../protocols/level.ts'
import { decodeVerdict, encodeBundle, encodeVerdict } from '../../protocols/roles/codec.ts'
import { ADMISSION, MAX_BUNDLE_BYTES } from '../../protocols/roles/constants.ts'
import type { AdmissionReason } from '../../protocols/roles/messages.ts'
import { BoundedMap, BoundedSet } from '../base/core/collections/bounded-map.ts'
import type { Admission, AdmissionRefusal, Gatekeeper } from '../base/ports.ts'
import { parsePeer } from './dialing/dialer.ts'
import { textOf, untilAborted } from './errors.ts'
import { IssuerCalls } from './issuer-calls.ts'
import { guardError } from './patches/guard-error.ts'
import { type ConnectionCheck, holdConnections } from './patches/held-connections.ts'

/** How long a connection waits for a verdict to be read, or for one that the peer may never send. */
const VERDICT_TIMEOUT_MS = 2_000
const MAX_REFUSALS = 1_024

const EXPLANATIONS: Readonly<Record<AdmissionReason, string>> = {
  missing: 'it has no certificate; set security.certificate, or join with a ticket from `phoenix invite`',
  untrusted: "its certificate is from the wrong CA; check the peer's security.certificate.ca and crl",
  expired: 'its certificate has expired; renew it',
  premature: "its certificate is not yet valid by the peer's clock; synchronise the clocks",
  revoked: 'its certificate is revoked; issue a new one',
  invalid: 'its certificate or its proof of the key is invalid'
}

/** The same for a host of a mesh with tickets, which has no certificate files. */
const HOST_EXPLANATIONS: typeof EXPLANATIONS = {
  ...EXPLANATIONS,
  untrusted: 'it belongs to another mesh',
  expired: "its certificate has expired by the peer's clock; it is renewed once the issuer can be reached",
  revoked: 'it was removed from the mesh, so its certificate is revoked; it needs a new ticket to join again'
}

type Judge = Parameters<Admission['require']>[0]

interface HeldConnection {
  /** Resolves with whether the connection has opened. */
  readonly opened: PromiseWithResolvers<boolean>
  /** Resolves when the peer has judged this node. */
  readonly judged: PromiseWithResolvers<void>
  /** The result of `prepare`. */
  prepared?: Promise<void> | undefined
  /** The one call to the issuer that need not wait. */
  earlyCall?: Stream
}

/**
 * The one place where certificates gate traffic, for every protocol and transport. Until the peer is admitted, libp2p
 * does not announce the connection, and the peer's streams wait before their handlers. A first request is therefore
 * delayed, not lost.
 */
export class CertificateAdmission implements Admission, ConnectionCheck {
  present: Admission['present'] = () => encodeBundle({ chains: [], proofs: [] })
  onRefusedBy: Admission['onRefusedBy'] = () => {}
  prepare: Admission['prepare']
  /** The error with which the level check has closed the peer's connection, if it has. */
  levelRefusal: (peer: string) => MeshError | undefined = () => undefined
  issuer!: IssuerCalls
  readonly #gate: Pick<Gatekeeper, 'onRefused'>
  readonly #timeout: number
  readonly #canHold: boolean
  readonly #held = new WeakMap<Connection, HeldConnection>()
  /** The held connections that are still being checked, and their peers. */
  readonly #pending = new Map<Connection, string>()
  /** The peers whose last verdict on this node was a refusal. */
  readonly #refusals = new BoundedMap<string, AdmissionReason>(MAX_REFUSALS)
  /** The peers that this node has refused or evicted, and not admitted since. */
  readonly #refused = new BoundedSet<string>(MAX_REFUSALS)
  #libp2p!: Libp2p
  #judge: Judge | undefined
  /** The connection whose proof is being judged. An eviction that this proof causes must spare it. */
  #judging: Connection | undefined

  /** `components` are libp2p's. `timeout` bounds the exchange, in ms. */
  constructor(components: object, gate: Pick<Gatekeeper, 'onRefused'>, timeout: number) {
    this.#gate = gate
    this.#timeout = timeout
    this.#canHold = holdConnections(components, this)
  }

  /** Every node answers, so that one without a certificate learns why it is refused. */
  attach(libp2p: Libp2p): void {
    this.#libp2p = libp2p
    this.issuer = new IssuerCalls(libp2p, this.#timeout, (connection) => this.#held.has(connection))
    const options = { maxInboundStreams: 1, runOnLimitedConnection: true }
    libp2p.handle(ADMISSION, (stream, connection) => this.#answer(stream, connection), options).catch(() => {})
  }

  require(judge: Judge): void {
    if (!this.#canHold) throw guardError('security.certificate.ca', 'libp2p')
    this.#judge = judge
    this.#libp2p.use(async (stream, connection, next) => {
      const held = stream.protocol === ADMISSION || stream.protocol === LEVEL ? undefined : this.#held.get(connection)
      if (held !== undefined && stream.protocol === INVITATIONS) held.earlyCall ??= stream
      if (held !== undefined && held.earlyCall !== stream && !(await held.opened.promise))
        throw new MeshError('ERR_UNTRUSTED', 'The peer is not admitted.')
      next(stream, connection)
    })
  }

  isLinked(peer: string): boolean {
    return this.#connectionsOf(peer).length > 0
  }

  #connectionsOf(peer: string): Connection[] {
    const pending = [...this.#pending].filter(([, other]) => other === peer).map(([connection]) => connection)
    return [...this.#libp2p.getConnections(parsePeer(peer)), ...pending]
  }

  evict(peer: string, error: MeshError): void {
    const connections = this.#connectionsOf(peer).filter((connection) => connection !== this.#judging)
    this.#refused.add(peer)
    if (connections.length > 0) this.#gate.onRefused(peer, error)
    for (const connection of connections) connection.abort(error)
  }

  /** Whether the latest verdict of either side was a refusal, and no new one is pending. */
  forbids(peer: string): boolean {
    return (this.#refused.has(peer) || this.#refusals.has(peer)) && !this.isLinked(peer)
  }

  refusalBy(peer: string): string | undefined {
    const reason = this.#refusals.get(peer)
    return reason && `the peer refused this node because ${this.#explain(reason)}`
  }

  #explain(reason: AdmissionReason): string {
    return (this.prepare === undefined ? EXPLANATIONS : HOST_EXPLANATIONS)[reason]
  }

  // ---- ConnectionCheck ---------------------------------------------------------------------------------------------

  /** After a refusal, the next dial waits for the verdict. It then fails, and the caller backs off. */
  holds(connection: Connection): boolean {
    const wasRefused = this.#refusals.size > 0 && this.#refusals.has(connection.remotePeer.toString())
    if (this.#judge === undefined && !wasRefused) return false
    this.#held.set(connection, { opened: Promise.withResolvers(), judged: Promise.withResolvers() })
    this.#pending.set(connection, connection.remotePeer.toString())
    return true
  }

  async check(connection: Connection, signal: AbortSignal | undefined): Promise<void> {
    const peer = connection.remotePeer.toString()
    const { judged } = this.#held.get(connection)!
    const earlier = this.#refusals.has(peer)
    const bound = AbortSignal.any([AbortSignal.timeout(this.#timeout), ...(signal === undefined ? [] : [signal])])
    if (this.prepare !== undefined) await untilAborted(this.#prepared(connection), 'Admission', bound)
    const error = this.#judge && (await this.#examine(connection, this.#judge, bound))
    if (earlier && error === undefined) {
      // A peer that sends no verdict has stopped checking certificates.
      await untilAborted(judged.promise, 'Admission', AbortSignal.timeout(VERDICT_TIMEOUT_MS)).catch(() =>
        this.#refusals.delete(peer)
      )
    }
    const refusal = this.refusalBy(peer)
    // A peer that has refused this node hangs up, which is no second fault.
    const own = refusal !== undefined && error?.code === 'ERR_PROTOCOL' ? undefined : error?.message
    const reason = [refusal, own].filter((text) => text !== undefined).join('; and ')
    if (reason === '') return
    throw new MeshError('ERR_PEER_UNREACHABLE', `Peer ${peer} cannot be reached: ${reason}`, {
      cause: error,
      details: { peer, reason }
    })
  }

  released(connection: Connection, isOpen: boolean): void {
    this.#held.get(connection)!.opened.resolve(isOpen)
    this.#pending.delete(connection)
    if (isOpen) this.#held.delete(connection)
  }

  // ---- the exchange ------------------------------------------------------------------------------------------------

  async #prepared(connection: Connection): Promise<void> {
    const held = this.#held.get(connection)
    if (held === undefined) return
    const peer = connection.remotePeer.toString()
    held.prepared ??= this.prepare?.(peer, (request) => this.issuer.callOn(connection, request))
    await held.prepared
  }

  /** Asks for the peer's proof and tells it the verdict. Returns and reports the error if it is not admitted. */
  async #examine(connection: Connection, judge: Judge, signal: AbortSignal): Promise<MeshError | undefined> {
    const peer = connection.remotePeer.toString()
    let refusal: AdmissionRefusal | undefined
    try {
      const stream = await connection.newStream(ADMISSION, { signal, runOnLimitedConnection: true }).catch((error) => {
        if ((error as Error).name !== 'UnsupportedProtocolError') throw error
      })
      const frames = stream ? lpStream(stream, { maxDataLength: MAX_BUNDLE_BYTES }) : undefined
      const presented = await frames?.read({ signal })
      try {
        this.#judging = connection
        refusal = judge(peer, presented?.slice())
        if (refusal === undefined) this.#refused.delete(peer)
        else this.#refused.add(peer)
      } finally {
        this.#judging = undefined
      }
      if (stream) {
        await frames!.write(encodeVerdict(refusal?.reason), { signal })
        // The peer closes the stream when it has read the verdict. Closing the connection earlier could discard it.
        const closing = AbortSignal.any([signal, AbortSignal.timeout(VERDICT_TIMEOUT_MS)])
        if (refusal === undefined) stream.close({ signal: closing }).catch((error) => stream.abort(error))
        else await frames!.read({ signal: closing })
      }
    } catch (cause) {
      const otherLevel = this.levelRefusal(peer)
      if (otherLevel !== undefined) return otherLevel
      if (refusal === undefined) {
        const error = new MeshError('ERR_PROTOCOL', `the peer did not show a certificate (${textOf(cause)})`, { cause })
        // A peer that hangs up, for example because it has refused this node, is not being refused.
        if (connection.status === 'open' && !this.#refusals.has(peer)) this.#gate.onRefused(peer, error)
        return error
      }
    }
    if (refusal === undefined) return undefined
    const error = new MeshError('ERR_UNTRUSTED', `the peer's certificate ${refusal.detail}`, {
      details: { ...refusal }
    })
    this.#gate.onRefused(peer, error)
    return error
  }

  async #answer(stream: Stream, connection: Connection): Promise<void> {
    const peer = connection.remotePeer.toString()
    const signal = AbortSignal.timeout(this.#timeout)
    const frames = lpStream(stream, { maxDataLength: 1 })
    await this.#prepared(connection)
    await frames.write(this.present(peer), { signal })
    const reason = decodeVerdict((await frames.read({ signal })).slice())
    if (reason === undefined) this.#refusals.delete(peer)
    else {
      this.#refusals.touch(peer, reason)
      this.onRefusedBy(peer, reason, this.#explain(reason))
    }
    this.#held.get(connection)?.judged.resolve()
    await stream.close({ signal })
  }
}
