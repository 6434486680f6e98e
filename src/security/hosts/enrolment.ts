/** Gets this node's certificate from the issuer of its mesh, stores it and keeps it current. */

import { X509Certificate } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { MeshError, meshErrorOf, toRemoteShape } from '../../../protocols/errors.ts'
import { decodeReply, encodeRequest } from '../../../protocols/invitations/codec.ts'
import type { IssuerRequest, JoinRefusal, ReplyOf, Ticket } from '../../../protocols/invitations/messages.ts'
import { abortable } from '../../base/deadline.ts'
import { Limiter } from '../../base/limiter.ts'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import type { Admission, Disk, Host, IssuerCall } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { incompatibilityOf } from '../../network/errors.ts'
import { certifiedName } from '../../system/tls/names.ts'
import type { Roles } from '../roles/roles.ts'
import type { RoleEvent } from '../roles/types.ts'
import { ticketIdOf, ticketOf } from './core/ledger.ts'
import { RenewalSchedule } from './core/renewal-schedule.ts'
import { digestOf } from './digests.ts'
import { Issuer, type IssuerComponents } from './issuer.ts'
import { refusalError, unreachableError } from './join-errors.ts'
import { MESH_MARKER, type MeshFile, writeMeshFile } from './mesh-file.ts'
import type { HostEvent } from './types.ts'

/** How long a host without a certificate waits for the issuer. It covers a restart of the issuer. */
const JOIN_TIMEOUT_MS = 60_000
const TICK_MS = 1_000

export interface EnrolmentOptions {
  /** The folder's mesh file, updated with the node's options. */
  readonly mesh: MeshFile
  readonly ticket: Ticket | undefined
}

export interface EnrolmentComponents extends IssuerComponents {
  readonly host: Host
  readonly roles: Roles
  readonly admission: Admission
  readonly emit: (event: HostEvent | RoleEvent) => void
  /** Undefined without a data folder. */
  readonly groups: Disk | undefined
}

/**
 * Joining and renewing are one call. A host makes it before it shows its certificate to the issuer, if it is due, so
 * it works when the host has no valid certificate. The issuer gets its own certificate by the same call.
 */
export class Enrolment {
  readonly #components: EnrolmentComponents
  readonly #issuer: Issuer | undefined
  readonly #schedule = new RenewalSchedule()
  readonly #updates = new Limiter(1)
  readonly #ticks: PeriodicCheck
  readonly #stopped = new AbortController()
  readonly #removal = new AbortController()
  readonly #ticket: Ticket | undefined
  #mesh: MeshFile
  #stored: MeshFile | undefined
  #isTrying = false
  /** The issuer's last answer, if it was a refusal. The connection then fails too, with a less helpful error. */
  #refusal: MeshError | undefined
  #reported: string | undefined
  #role: string | undefined
  #hasFailed = false
  #hasReached = false
  #hasRenewed = false

  constructor({ mesh, ticket }: EnrolmentOptions, components: EnrolmentComponents) {
    const { clock, admission } = components
    this.#components = components
    this.#mesh = mesh
    this.#ticket = ticket
    this.#issuer = mesh.issuer === undefined ? new Issuer(components) : undefined
    this.#ticks = new PeriodicCheck(clock, TICK_MS, () => void this.#attempt())
    if (this.#issuer !== undefined) admission.issuer.serve((peer, request) => this.#issuer!.serve(peer, request))
    admission.prepare = (peer, call) => this.#prepare(peer, call)
    const { onRefusedBy } = admission
    admission.onRefusedBy = (...refusal) => {
      this.#schedule.refused()
      onRefusedBy(...refusal)
    }
  }

  /** Aborts with the issuer's refusal once this host is removed. Only a start with a new ticket can undo that. */
  get removal(): AbortSignal {
    return this.#removal.signal
  }

  /** Call it once the store is open, and before the host starts. `restore` is the id of the folder's latest restore. */
  async open(restore: string): Promise<void> {
    if (this.#issuer !== undefined) {
      await this.#issuer.start(restore)
      await this.#renew(await this.#connect())
    } else if (this.#mesh.certificate !== undefined) await this.#use(this.#mesh.certificate)
  }

  /** Resolves once the node has a certificate. Rejects with `ERR_UNTRUSTED` if the issuer refuses it. */
  async join(): Promise<void> {
    const { host, store } = this.#components
    const port = /^\/ip4\/[\d.]+\/tcp\/(\d+)\/p2p\/\w+$/m.exec(host.addresses().join('\n'))?.[1]
    if (port !== undefined) this.#mesh = { ...this.#mesh, port: Number(port) }
    await this.#firstCertificate()
    // The application's first calls need the role that the answer brings.
    if (!this.#isValid || this.#hasOtherTicket) await this.#attempt()
    // A change of role revokes the former certificate, which can close the connection before the reply.
    if (this.#hasFailed && this.#hasReached && !this.removal.aborted) await this.#certify()
    this.removal.throwIfAborted()
    await this.#update(() => this.#store()).catch((error: unknown) => {
      // A host that forgot its first certificate would start outside the mesh next time.
      if (store().version(MESH_MARKER) === 0) throw error
      this.#report(error)
    })
    if (this.#stopped.signal.aborted) throw stoppedError()
    this.#ticks.start()
  }

  async #firstCertificate(): Promise<void> {
    const { clock } = this.#components
    const deadline = clock.monotonic() + JOIN_TIMEOUT_MS
    while (!this.#hasJoined) {
      const error = await this.#certify()
      if (error === undefined || this.#hasJoined) return
      const refusal = this.#refusal ?? incompatibilityOf(error)
      if (refusal !== undefined) throw refusal
      if (this.#stopped.signal.aborted || clock.monotonic() >= deadline) throw error
      this.#report(error)
      // Unlike the node's timers, this one keeps a process without listeners alive.
      await sleep(TICK_MS)
    }
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    this.#ticks.stop()
    this.#issuer?.stop()
    await this.#updates.run(async () => {})
  }

  async call<Request extends IssuerRequest>(request: Request, call?: IssuerCall): Promise<ReplyOf<Request['kind']>> {
    const reply = decodeReply(await (call ?? (await this.#connect()))(encodeRequest(request)))
    if (reply.kind === 'error') throw meshErrorOf(reply.code, reply.message)
    if (reply.kind === 'refused') throw await this.#refused(reply.reason)
    if (reply.kind === request.kind) return reply as ReplyOf<Request['kind']>
    throw new MeshError('ERR_PROTOCOL', `The issuer answered "${request.kind}" with "${reply.kind}".`)
  }

  async #refused(reason: JoinRefusal): Promise<MeshError> {
    const error = refusalError(reason, this.#ticket, this.#components.clock.now())
    this.#refusal = error
    if (reason !== 'removed' || !this.#hasJoined || this.#stopped.signal.aborted) return error
    this.#mesh = { ...this.#mesh, isRemoved: true }
    this.#ticks.stop()
    this.#removal.abort(error)
    this.#components.emit({ kind: 'certificate-invalid', key: 'host.cert', reason: 'revoked', message: error.message })
    await this.#update(() => this.#store()).catch((failure: unknown) => this.#report(failure))
    return error
  }

  get #hasJoined(): boolean {
    return this.#mesh.certificate !== undefined && !this.#mesh.isRemoved
  }

  get #isValid(): boolean {
    const { roles, host } = this.#components
    return roles.roleOf(host.peer) !== undefined
  }

  get #isDue(): boolean {
    return this.#schedule.isDue(this.#components.clock.now(), this.#isValid)
  }

  get #hasOtherTicket(): boolean {
    const serial = new X509Certificate(this.#mesh.certificate!.cert).serialNumber.toLowerCase()
    return this.#ticket !== undefined && ticketIdOf(digestOf(this.#ticket.secret)) !== ticketOf(serial)
  }

  /** The handshake has proved `peer`, so only the issuer ever sees the secret. */
  async #prepare(peer: string, call: IssuerCall): Promise<void> {
    let failure: unknown = new MeshError('ERR_UNTRUSTED', 'This host has not joined the mesh yet.')
    if (peer === this.#mesh.issuer && this.#isDue) await this.#renew(call).catch((error) => (failure = error))
    if (this.#mesh.certificate === undefined) throw failure
  }

  async #attempt(): Promise<void> {
    const { clock, rng } = this.#components
    if (this.#isTrying || !this.#schedule.begin(clock.now(), this.#isValid, rng.random())) return
    this.#isTrying = true
    const error = await this.#certify()
    this.#isTrying = false
    // A single failure is usually a connection that closed at that moment.
    if (error !== undefined && this.#hasFailed && !this.removal.aborted) this.#report(error)
    this.#hasFailed = error !== undefined
  }

  /** Returns the error of a failed attempt. A new connection has renewed the certificate by the time it opens. */
  async #certify(): Promise<unknown> {
    this.#refusal = undefined
    const renewing = this.#connect().then((call) => (this.#isDue ? this.#renew(call) : undefined))
    return abortable(renewing, this.#stopped.signal, stoppedError).catch((error: unknown) => error)
  }

  async #connect(): Promise<IssuerCall> {
    const { host, admission } = this.#components
    const { issuer, addresses, certificate } = this.#mesh
    if (issuer === undefined) return (request) => this.#issuer!.serve(host.peer, request)
    if (!host.isConnected(issuer)) {
      host.learn(
        issuer,
        addresses.map((address) => `${address}/p2p/${issuer}`)
      )
      await host.dial(issuer, { signal: this.#stopped.signal }).catch((cause: MeshError) => {
        throw this.#refusal ?? unreachableError(addresses, cause, certificate === undefined)
      })
    }
    return (request) => admission.issuer.call(issuer, request)
  }

  async #renew(call: IssuerCall): Promise<void> {
    const { name, groups, clock, roles } = this.#components
    this.#hasReached = true
    const current = this.#mesh.certificate && new X509Certificate(this.#mesh.certificate.cert)
    const request = {
      kind: 'certify',
      certificate: current?.raw,
      secret: this.#ticket?.secret,
      name,
      hasFolder: groups !== undefined
    } as const
    const { cert, ca, list, ignored } = await this.call(request, call)
    this.#refusal = undefined
    const { validFromDate, serialNumber } = new X509Certificate(cert)
    if (this.#isValid && serialNumber === current?.serialNumber && validFromDate.getTime() > clock.now())
      throw new MeshError(
        'ERR_UNTRUSTED',
        "This host keeps its certificate, because the issuer's clock is far ahead of its own."
      )
    await this.#update(async () => {
      await this.#use({ cert, ca })
      if (list !== undefined) await roles.addList(list)
      if (cert !== this.#mesh.certificate?.cert || this.#mesh.isRemoved)
        this.#mesh = { ...this.#mesh, certificate: { cert, ca }, isRemoved: undefined }
      this.#schedule.renewed(clock.now())
      if (this.#isValid) this.#reported = undefined
      if (ignored !== undefined && !this.#hasRenewed) {
        const reason = ignored === 'removed' ? 'used' : ignored
        const message = `This host keeps the role "${this.#role}". ${refusalError(reason, this.#ticket, clock.now()).message}`
        this.#components.emit({ kind: 'certificate-unavailable', code: 'ERR_UNTRUSTED', message })
      }
      this.#hasRenewed = true
      // The stored certificate only serves a start while the issuer is down, so a full disk must not stop a renewal.
      await this.#store().catch((error: unknown) => this.#report(error))
    })
  }

  /** Runs changes of the certificate and its file one at a time, and none after `stop`. */
  #update(change: () => Promise<void>): Promise<void> {
    return this.#updates.run(() => (this.#stopped.signal.aborted ? Promise.reject(stoppedError()) : change()))
  }

  async #use({ cert, ca }: { cert: string; ca: string }): Promise<void> {
    const { roles, identity, host, store, emit } = this.#components
    await roles.use({ cert, ca, key: identity.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString() })
    const role = certifiedName(new X509Certificate(cert))!
    if (role === this.#role) return
    this.#role = role
    emit({ kind: 'mesh-role', role, issuer: this.#mesh.issuer ?? host.peer, isNew: store().version(MESH_MARKER) === 0 })
  }

  async #store(): Promise<void> {
    const { groups, store } = this.#components
    if (groups === undefined || this.#stored === this.#mesh) return
    const mesh = this.#mesh
    await writeMeshFile(groups, mesh)
    if (store().version(MESH_MARKER) === 0) await store().write([{ key: MESH_MARKER, value: Uint8Array.of(1) }])
    this.#stored = mesh
  }

  #report(error: unknown): void {
    const { code, message } = toRemoteShape(error)
    if (code === this.#reported || this.#stopped.signal.aborted) return
    this.#reported = code
    this.#components.emit({ kind: 'certificate-unavailable', code, message })
  }
}
