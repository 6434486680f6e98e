/** Factories of the security services. Links need the first group, and keys and sealing in turn need links. */

import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../protocols/errors.ts'
import { type Limits, maxFrameOf } from '../base/limits.ts'
import type { Admission } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import { sourceOf } from '../messaging/source.ts'
import type { Store } from '../storage/types.ts'
import type { WatchedFile } from '../system/watched-file.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { Authorizer } from './authorization/authorizer.ts'
import { callerNames, type GatewayNames } from './authorization/caller-identity.ts'
import type { Rule } from './authorization/core/types.ts'
import type { AuthorityEvent } from './authorization/events.ts'
import { SecureChannelFactory } from './channel/secure-channel-factory.ts'
import { type PolicyRule, ProtectionPolicy } from './core/policy.ts'
import { KeysDriver } from './keys/driver.ts'
import type { KeyEvent } from './keys/events.ts'
import type { HostKey } from './keys/host-key.ts'
import type { Roles, RolesComponents } from './roles/roles.ts'
import type { CertificateOptions } from './roles/types.ts'
import type { RefusalReason } from './sealed/core/refusal.ts'
import { SealingService } from './sealed/sealing-service.ts'
import { TopicReaders } from './sealed/topic-readers.ts'
import { Unsealer } from './sealed/unsealer.ts'

interface Config {
  authority: string | readonly Rule[]
  security: ConstructorParameters<typeof KeysDriver>[0]['options'] & {
    policy: readonly PolicyRule[]
    certificate?: CertificateOptions | undefined
  }
  limits: Limits
  transports: GatewayNames
}

interface SecurityComponents extends FeatureContext<AuthorityEvent> {
  rulesFile: WatchedFile | undefined
  keys: () => KeysDriver
  hostsAgent: (agent: string) => boolean
  localAgents: () => Iterable<{ name: string }>
  zoneOf: (peer: string) => string | undefined
}

interface SecurityServices {
  authority: Authorizer
  policy: ProtectionPolicy
  secureChannels: SecureChannelFactory
}

/** Creates the access rules, the protection policy and the secure channels between agents. */
export function createSecurity(config: Config, components: SecurityComponents): SecurityServices {
  const { host, rulesFile, keys, hostsAgent } = components
  const { security, limits } = config
  return {
    authority: new Authorizer(config.authority, rulesFile, {
      ...components,
      self: host.peer,
      isCallers: callerNames(config.transports, components.localAgents),
      isRevoked: (peer) => keys().isRevoked(peer),
      hasRevoked: () => keys().hasRevoked
    }),
    policy: new ProtectionPolicy(security.policy),
    secureChannels: new SecureChannelFactory({
      ...components,
      self: host.peer,
      hosts: hostsAgent,
      sourceOf,
      clockSkew: security.clockSkew,
      timeout: limits.handshakeTimeout,
      maxInflatedBytes: maxFrameOf(limits)
    })
  }
}

interface CertificateComponents extends Omit<RolesComponents, 'admission' | 'clockSkew' | 'changed'> {
  authority: Authorizer
  admission: Admission | undefined
  Roles: typeof Roles | undefined
}

/** Creates the service behind certificates, if the node has one. Every node reports that a peer has refused it. */
export function createRoles({ security }: Config, components: CertificateComponents): Roles | undefined {
  const { admission, authority, coalescer, emit, Roles } = components
  if (admission !== undefined) {
    admission.onRefusedBy = (peer, reason, explanation) => {
      const message = `Peer ${peer} refused this node because ${explanation}.`
      coalescer.note(`admission ${reason}`, 0, () => emit({ kind: 'admission-refused', peer, reason, message }))
    }
  }
  if (security.certificate === undefined && Roles === undefined) return undefined
  if (admission === undefined || Roles === undefined) {
    const key = 'security.certificate'
    throw new MeshError('ERR_CONFIG', `${key} needs a real network. Use createNode().`, { details: { key } })
  }
  const changed = (): void => authority.useRoles(roles)
  const roles = new Roles(security.certificate, { ...components, admission, clockSkew: security.clockSkew, changed })
  changed()
  return roles
}

interface KeysComponents extends FeatureContext<KeyEvent> {
  identity: HostKey
  links: LinkTable
  membership: MembershipDriver
  authority: Authorizer
  store: () => Store
  hostsAgent: (agent: string) => boolean
}

/** Creates the service that manages the agents' signing and encryption keys. */
export function createKeys({ security, limits }: Config, components: KeysComponents): KeysDriver {
  const { host, identity, authority } = components
  return new KeysDriver({
    ...components,
    host: identity,
    options: security,
    retention: limits.retention.age,
    hosts: components.hostsAgent,
    isConnected: (peer) => host.isConnected(peer),
    mayRevoke: (issuer, peer) => authority.mayRevoke(issuer, peer),
    fetchRole: (peer, via) => authority.roles?.fetchRole(peer, via),
    hangUp: (peer) => {
      authority.reconsider()
      components.links.reconnections.gone(peer, 'refused')
      void host.hangUp(peer).catch(() => {})
    }
  })
}

interface SealingComponents
  extends FeatureContext<{ kind: 'refused'; peer: string; reason: RefusalReason; count: number }> {
  identity: HostKey
  links: LinkTable
  membership: MembershipDriver
  keys: KeysDriver
  authority: Authorizer
  policy: ProtectionPolicy
  decoding: DecodeLimit
}

export interface SealingServices {
  sealing: SealingService
  unsealing: Unsealer
  readers: TopicReaders
}

/** After an outage, a key request may still need its own backoff, a dial's backoff and a handshake. */
const KEY_RETRY_MS = 20_000

/** Creates the services that sign, encrypt, verify and decrypt publications and rumours. */
export function createSealing({ security, limits }: Config, components: SealingComponents): SealingServices {
  const { identity, clock, coalescer, emit, authority, policy } = components
  const readers = new TopicReaders()
  const sealing = new SealingService({
    ...components,
    limit: components.decoding,
    clockSkew: security.clockSkew,
    root: identity.secret('phoenix group keys 1'),
    refusal: (reader, topic) => authority.checkReader(reader, topic),
    refused: (refusal) => authority.report(refusal),
    reads: (reader, topic) => readers.reads(reader, topic)
  })
  readers.onRemoved = (agent) => sealing.secrets.releaseUnread(agent)
  const { reconnections } = components.links
  const unsealing = new Unsealer({
    clock,
    opener: sealing.opener,
    silentFor: (peer) => sealing.silentFor(peer),
    mayAnswer: (peer) =>
      reconnections.isEnabled &&
      reconnections.stateOf(peer) !== 'gone' &&
      sealing.unansweredFor(peer) < limits.resumeTimeout + KEY_RETRY_MS,
    retention: limits.retention.age,
    policy,
    refused: (peer, reason) =>
      coalescer.note(`refused ${reason} ${peer}`, 0, (count) => emit({ kind: 'refused', peer, reason, count }))
  })
  return { sealing, unsealing, readers }
}
