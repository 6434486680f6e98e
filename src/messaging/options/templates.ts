import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { definitionOf } from '../../../protocols/envelope/header/header-encoder.ts'
import type {
  Characteristics,
  DeliveryGuarantee,
  Latency,
  Ordering,
  Pattern,
  Priority,
  QosRequirements,
  RoutingMetadata,
  SecurityContext
} from '../../../protocols/envelope/message/message.ts'
import { characteristicsOf } from '../../../protocols/envelope/message/taxonomy.ts'
import { validateMessage } from '../../../protocols/envelope/message/validate.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Lane } from '../../../protocols/framing/constants.ts'
import type { Operation } from '../../../protocols/jobs/messages.ts'
import { operationOf } from '../../../protocols/jobs/operations.ts'
import { flowOf } from '../../../protocols/point-to-point/codec.ts'
import { urgencyOf } from '../../../protocols/point-to-point/messages.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { marksOf, optionsFor, type ProtectionOptions } from '../../base/core/protection.ts'
import type { ChannelSecuritySpec } from '../../links/types.ts'
import type { MessageOptions, SendOptions, Target } from '../types.ts'
import { explicitOf, type Guarantee, type GuaranteeDefaults, guaranteeOf, storedGuarantee } from './guarantee.ts'
import { checkProtection, partsOf } from './options.ts'
import { OptionsCache } from './options-cache.ts'
import { type GroupFor, NO_GROUP, type Order, orderedGuarantee, orderingOf } from './ordering.ts'
import { replicatedOptions, unsupportedForJobs } from './replicated-options.ts'

/**
 * A message template: the attributes and policy shared by messages with the same sender, target and options. It is
 * computed once and cached.
 */
export interface Template extends Guarantee {
  readonly attributes: AttributeSet
  readonly name: string
  readonly operation: Operation
  /** The flow that the receiver can pause. */
  readonly flow: string
  readonly peer: string | undefined
  readonly instance: string | undefined
  readonly lane: Lane
  readonly ordering: Ordering
  /** The consensus group that assigns a total order, if any. */
  readonly group: string | undefined
  /** End-to-end protection. If undefined, only the connection's encryption applies. */
  readonly securitySpec: ChannelSecuritySpec | undefined
  /** At-least-once without deduplication, the common fast path. */
  readonly plain: boolean
  /** The message is submitted to the control plane as a job. */
  readonly replicated: boolean
}

/** The type of messages that do not set one. */
export const DEFAULT_TYPE = 'phoenix.agent.message.send'

/**
 * Resolves the protection of messages from `source` to an agent. Throws `ERR_UNTRUSTED` if it is required but
 * impossible.
 */
export type Protect = (
  source: string,
  to: string,
  type: string,
  asked: ProtectionOptions
) => ChannelSecuritySpec | undefined

const NO_PROTECTION: Protect = () => undefined

/** Builds and caches the templates of one agent. */
export class Templates {
  /** The sending agent's source URI. */
  readonly source: string
  readonly #lineage: string
  readonly #pattern: Pattern
  readonly #defaults: GuaranteeDefaults
  readonly #routing: RoutingMetadata
  readonly #groupFor: GroupFor
  readonly #protect: Protect
  readonly #byName = new OptionsCache<Template>()
  /** Templates of targets that name a peer or an instance. */
  readonly #byAddress = new OptionsCache<Template>()

  constructor(
    source: string,
    lineage: string,
    pattern: Pattern,
    defaults: GuaranteeDefaults,
    routing: RoutingMetadata = {},
    groupFor: GroupFor = NO_GROUP,
    protect: Protect = NO_PROTECTION
  ) {
    this.#protect = protect
    this.source = source
    this.#lineage = lineage
    this.#pattern = pattern
    this.#defaults = defaults
    this.#routing = routing
    this.#groupFor = groupFor
  }

  for(target: Target, options: SendOptions): Template {
    if (typeof target === 'string') {
      return this.#byName.get(target, options) ?? this.#add(this.#byName, target, target, options)
    }
    const { name, peer, instance } = partsOf(target)
    if (peer === undefined && instance === undefined) return this.for(name, options)
    const key = JSON.stringify([name, peer, instance])
    return this.#byAddress.get(key, options) ?? this.#add(this.#byAddress, key, { name, peer, instance }, options)
  }

  #add(cache: OptionsCache<Template>, key: string, target: Target, options: SendOptions): Template {
    const template = this.#build(target, options)
    cache.set(key, options, template)
    return template
  }

  /** Ordering does not apply to requests. */
  #orderingOf(options: SendOptions, implied: Readonly<Characteristics>): Order {
    if (this.#pattern === 'point-to-point') return orderingOf(options, implied, this.#groupFor)
    const { ordering = 'none', group } = options
    if (ordering === 'causal' || ordering === 'total')
      throw new MeshError('ERR_UNSUPPORTED', `Requests do not support ${ordering} order. Use send() or publish().`)
    return orderingOf({ ordering, group }, implied, NO_GROUP)
  }

  #build(target: Target, requestedOptions: SendOptions): Template {
    const { name, peer, instance } = partsOf(target)
    const type = requestedOptions.type ?? DEFAULT_TYPE
    const implied = characteristicsOf(type)
    const replicated = requestedOptions.durable === 'replicated'
    const options = replicated ? replicatedOptions(requestedOptions, implied.delivery) : requestedOptions
    if (replicated && (peer ?? instance) !== undefined)
      throw unsupportedForJobs(
        peer === undefined ? 'instance' : 'peer',
        'A job outlives any one worker. Send it to a name.'
      )
    // Requests cannot be exactly-once, even if their type implies it. Callers retry them.
    const asked = this.#pattern !== 'point-to-point' && implied.delivery === 'exactly-once'
    const requested = guaranteeOf(options, asked ? 'at-least-once' : implied.delivery, this.#defaults, requestedOptions)
    const order = this.#orderingOf({ ...options, delivery: requested.delivery }, implied)
    const { ordering, group } = order
    const guarantee = ordering === 'total' ? orderedGuarantee(requested, options) : requested
    const { delivery, timeout, policy, acknowledged } = guarantee
    const priority = options.priority ?? implied.priority
    const { subject, datacontenttype, dataschema } = options
    checkProtection(options)
    const securitySpec = this.#protect(this.source, name, type, options)
    if (replicated && securitySpec !== undefined) {
      const problem = `security.policy requires end-to-end protection for messages to "${name}"`
      throw new MeshError('ERR_UNTRUSTED', `${problem}, which a replicated job cannot have. Use durable: true.`)
    }
    const attributes: AttributeSet = {
      source: this.source,
      type,
      subject,
      datacontenttype,
      dataschema,
      guarantee: delivery === 'at-most-once' ? { mode: delivery, ordering } : wireGuarantee(guarantee, order),
      routing: {
        ...this.#routing,
        pattern: this.#pattern,
        target: name,
        priority,
        ...(peer && { peer }),
        ...(instance && { instance })
      },
      qos: qosOf(options, implied),
      security: securityOf(securitySpec, options.delegation),
      lineage: this.#lineage
    }
    checkAttributes(attributes)
    const lane = laneOf(priority)
    const flow = flowOf(name, type, urgencyOf(attributes))
    const plain = delivery === 'at-least-once' && acknowledged && !guarantee.numbered
    const { numbered, durable } = guarantee
    return {
      attributes,
      name,
      operation: operationOf(this.#pattern === 'point-to-point' ? 'receive' : 'handle', type),
      flow,
      peer,
      instance,
      lane,
      ordering,
      group,
      plain,
      replicated,
      delivery,
      timeout,
      lease: guarantee.lease,
      policy,
      acknowledged,
      numbered,
      durable,
      securitySpec
    }
  }
}

function securityOf(
  securitySpec: ChannelSecuritySpec | undefined,
  delegation: string | undefined
): SecurityContext | undefined {
  const marks = securitySpec && marksOf(securitySpec.protection)
  return delegation === undefined ? marks : { ...marks, delegation }
}

/** Rebuilds the template of a stored message. */
export function storedTemplate(
  attributes: AttributeSet,
  durable: boolean,
  defaults: GuaranteeDefaults,
  protect: Protect = NO_PROTECTION
): Template {
  const { routing, type, source, security = {} } = attributes
  const name = routing?.target ?? ''
  return {
    ...storedGuarantee(attributes.guarantee, durable, defaults),
    attributes,
    name,
    operation: operationOf('receive', type),
    flow: flowOf(name, type, urgencyOf(attributes)),
    peer: routing?.peer,
    instance: routing?.instance,
    lane: laneOf(routing?.priority ?? 'normal'),
    ordering: attributes.guarantee?.ordering ?? 'none',
    group: attributes.guarantee?.group,
    securitySpec: protect(source, name, type, optionsFor(security)),
    plain: false,
    replicated: false
  }
}

function wireGuarantee(guarantee: Guarantee, { ordering, group }: Order): DeliveryGuarantee {
  const { delivery: mode, timeout, policy, acknowledged, numbered } = guarantee
  const { strategy: retryStrategy, maxRetries, retryDelay, maxRetryDelay, retryFor, explicit } = policy
  const order = group === undefined ? { ordering } : { ordering, group }
  const all = { mode, ...order, timeout, retryStrategy, maxRetries, acknowledgmentRequired: acknowledged }
  const { lease, durable } = guarantee
  const wire = {
    ...all,
    ...(retryDelay !== undefined && { retryDelay }),
    ...(maxRetryDelay !== undefined && { maxRetryDelay }),
    ...(retryFor !== undefined && { retryFor }),
    ...(numbered && { duplicateDetection: true }),
    ...(lease && { lease }),
    ...(durable && { durable })
  }
  // Only a stored message has its policy rebuilt from these attributes.
  return durable && String(explicit) !== String(explicitOf(wire)) ? { ...wire, explicit } : wire
}

/** Throws `ERR_CONFIG`. */
export function qosOf({ consistency, latency }: MessageOptions, implied: Readonly<Characteristics>): QosRequirements {
  const qos = { consistency: consistency ?? implied.consistency }
  if (latency === undefined) return qos
  if (!LATENCIES.includes(latency)) throw invalidOption('latency', `one of ${LATENCIES.join(', ')}`)
  return { ...qos, latency }
}

const LATENCIES: readonly Latency[] = ['realtime', 'interactive', 'batch']

export function laneOf(priority: Priority): Lane {
  if (priority === 'high' || priority === 'critical') return 'control'
  return priority === 'low' ? 'bulk' : 'normal'
}

/**
 * Checks the CloudEvents and wire rules once for all messages that share these attributes, including local ones. Throws
 * `ERR_INVALID_MESSAGE`, `ERR_MESSAGE_TOO_LARGE` or `ERR_UNREPRESENTABLE`.
 */
export function checkAttributes(set: AttributeSet): void {
  const { lineage: _, ...attributes } = set
  validateMessage({ ...attributes, specversion: '1.0', id: '-', time: '1970-01-01T00:00:00.000Z', data: undefined })
  definitionOf(set)
}
