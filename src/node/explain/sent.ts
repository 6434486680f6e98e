import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { compressionOf, formatOf, isCompressed } from '../../../protocols/envelope/header/read-data.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { characteristicsOf } from '../../../protocols/envelope/message/taxonomy.ts'
import { decodeProtection } from '../../../protocols/sealed/protection.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { SentFacts, SettledReceipt } from '../../messaging/outgoing/receipt.ts'
import type { SentPublication } from '../../messaging/outgoing/sent-log.ts'
import { BYTES, explain, NO_DATA, orderingChoice } from './explain.ts'
import { explainPublication, publicationTransport } from './publication.ts'
import type { ExplainComponents, Explanation } from './types.ts'

/**
 * Explains a message that was already sent. The facts come from its receipt. The reasons are reconstructed from current
 * state and the transport history, because recording them would slow every send.
 */
export function explainSent(components: ExplainComponents, receipt: SettledReceipt): Explanation {
  const { id, status, attempts, peer, transport, route, facts } = receipt
  const { attributes, extra, code, size, at } = facts
  const name = attributes.routing?.target ?? ''
  const constraints = peer === '' ? name : { name, peer }
  // Local and gateway messages do not use a link format.
  const outside = components.foreign.at(peer) !== undefined
  const written = peer !== components.host.peer && !outside
  const explicit = explicitOptions(attributes, extra?.key)
  const usual = explain(components, explicit, constraints, written ? size : 0, { at, peer, transport })
  return {
    ...usual,
    sent: { id, status, attempts, at },
    ordering: outside ? usual.ordering : orderingAtSend(components, usual.ordering, explicit, attributes),
    ...(written && {
      format: formatAtSend(usual.format, formatOf(code)),
      compression: compressionAtSend(usual.compression, facts)
    }),
    route: pastChoice(usual.route, route, 'the route at the time'),
    member: usual.member ?? (peer === '' ? undefined : { peer, instance: '' })
  }
}

/**
 * Explains a publication that was already sent. It lists the current subscribers, because recording them per
 * publication would cost a copy of the list.
 */
export function explainPublished(components: ExplainComponents, sent: SentPublication): Explanation {
  const { id, result, attributes, extra, size, at } = sent
  const code = codeBeforeSealing(sent)
  const { topic, path, subscribers, acknowledged } = result
  const explicit = explicitOptions(attributes, extra?.key)
  const usual = explainPublication(components, explicit, topic, size)
  const many = `${subscribers} ${subscribers === 1 ? 'subscription' : 'subscriptions'}`
  const then = acknowledged ? `${many} acknowledged it` : `${many} known then`
  return {
    ...usual,
    sent: {
      id,
      status: acknowledged ? 'delivered' : attributes.guarantee?.replicated ? 'stored' : 'sent',
      attempts: 1,
      at
    },
    ordering: orderingAtSend(components, usual.ordering, explicit, attributes),
    format: formatAtSend(usual.format, formatOf(code)),
    compression: compressionAtSend(usual.compression, { ...sent, code }),
    transport: publicationTransport(components, path, usual.publication!.readers),
    route: { chosen: path, reason: `${then}; now ${usual.route.chosen}: ${usual.route.reason}` }
  }
}

/** A sealed payload is sent as bytes, and the seal records its original format. */
function codeBeforeSealing({ code, extra }: SentFacts): number {
  const { proof } = (extra?.['security'] ?? {}) as { proof?: Uint8Array }
  return (proof && decodeProtection(proof).seal?.code) ?? code
}

/** Reconstructs the sender's explicit options, so that reasons can distinguish them from the type's defaults. */
function explicitOptions(attributes: AttributeSet, key: string | undefined): Partial<Message> & { data: undefined } {
  const { source, type, guarantee, routing, security, qos, datacontenttype, dataschema } = attributes
  const { pattern, priority, topic } = routing ?? {}
  const isPlain = pattern === undefined || pattern === 'point-to-point'
  const implied = characteristicsOf(type)
  const { mode = implied.delivery, ordering, group, duplicateDetection, replicated } = guarantee ?? {}
  const asked = ordering === 'total' ? { mode, ordering, group } : { mode }
  return {
    source,
    type,
    security,
    datacontenttype,
    dataschema,
    qos,
    data: undefined,
    guarantee: { ...asked, duplicateDetection, ...(replicated && { replicated }) },
    routing: { ...(isPlain ? {} : { pattern }), priority, topic, key }
  }
}

/** Reports the past choice, with the current reason if the choice would be the same now. */
function pastChoice(usual: Choice<string>, chosen: string, otherwise: string): Choice<string> {
  return usual.chosen === chosen ? usual : { chosen, reason: `${otherwise}; now ${usual.chosen}: ${usual.reason}` }
}

/** Keeps the type's default explanation unless the message used a different ordering. */
function orderingAtSend(
  components: ExplainComponents,
  usual: Choice<string>,
  explicit: Partial<Message>,
  { type, guarantee, routing }: AttributeSet
): Choice<string> {
  if (guarantee?.ordering === undefined || guarantee.ordering === usual.chosen) return usual
  return orderingChoice(components, { ...explicit, guarantee }, routing?.target ?? '', type)
}

function formatAtSend(usual: Choice<string>, format: string): Choice<string> {
  if (format === 'bytes') return BYTES
  if (format === 'none') return NO_DATA
  return pastChoice(usual, format, "the peer's formats were not yet known")
}

function compressionAtSend(usual: Choice<string>, { code, bytes, size }: SentFacts): Choice<string> {
  if (isCompressed(code)) return { chosen: compressionOf(code), reason: `${size} bytes became ${bytes}` }
  return pastChoice(usual, 'none', "the peer's compression support was not yet known, or the data did not shrink")
}
