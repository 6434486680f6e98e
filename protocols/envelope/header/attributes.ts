/** Encodes, decodes and validates the attribute sets that messages share. */

import { MeshError } from '../../errors.ts'
import { isLineage, type Lineage } from '../message/id.ts'
import type {
  DeliveryGuarantee,
  Message,
  QosRequirements,
  RoutingMetadata,
  SecurityContext
} from '../message/message.ts'
import { checkAttributes } from '../message/validate.ts'
import { pack, unpackCopy } from '../messagepack/messagepack.ts'

/**
 * The envelope attributes that many messages share: everything except id, time, trace and data. A stream defines a set
 * once in a table slot and then refers to it by slot number, as HPACK (RFC 7541 §2.3.2) does for headers.
 *
 * Sets are compared by identity. Senders reuse the object, and receivers get one frozen object per definition.
 */
export interface AttributeSet {
  readonly source: string
  readonly type: string
  readonly subject?: string | undefined
  readonly datacontenttype?: string | undefined
  readonly dataschema?: string | undefined
  readonly guarantee?: DeliveryGuarantee | undefined
  readonly routing?: RoutingMetadata | undefined
  readonly security?: SecurityContext | undefined
  readonly qos?: QosRequirements | undefined
  readonly extensions?: Message['extensions']
  /** The id source whose ids are sent in compact form with this set. */
  readonly lineage?: Lineage | undefined
}

/** Table slots per stream and direction. An estimate: a node typically uses tens of sets per peer. */
export const MAX_SLOTS = 256
/** Maximum encoded size of a set stored in a slot. Larger sets are sent with every message. */
export const MAX_INTERNED_BYTES = 2048
/** Maximum encoded size of any set. */
export const MAX_SET_BYTES = 16_384

const TEXTS = ['source', 'type', 'subject', 'datacontenttype', 'dataschema', 'lineage'] as const
const OBJECTS = ['guarantee', 'routing', 'security', 'qos', 'extensions'] as const

export function encodeAttributes(set: AttributeSet): Uint8Array {
  const compact: Record<string, unknown> = {}
  for (const key of TEXTS) if (set[key] !== undefined) compact[key] = set[key]
  for (const key of OBJECTS) {
    const value = set[key]
    if (value !== undefined) compact[key] = Object.fromEntries(Object.entries(value).filter(([, v]) => v !== undefined))
  }
  const bytes = pack(compact)
  if (bytes.length > MAX_SET_BYTES) {
    throw new MeshError(
      'ERR_MESSAGE_TOO_LARGE',
      `the attributes take ${bytes.length} bytes; the limit is ${MAX_SET_BYTES}`
    )
  }
  return bytes
}

/** Decodes and validates an attribute set. Throws `ERR_MALFORMED`. */
export function decodeAttributes(bytes: Uint8Array): AttributeSet {
  const set = unpackMap(bytes)
  for (const key of TEXTS) if (set[key] !== undefined && typeof set[key] !== 'string') throw malformed(key)
  for (const key of OBJECTS) if (set[key] !== undefined && !isRecord(set[key])) throw malformed(key)
  if (!set['source'] || !set['type']) throw malformed('source or type')
  if (set['lineage'] !== undefined && !isLineage(set['lineage'] as string)) throw malformed('lineage')
  checkReceived(set)
  return Object.freeze(set) as unknown as AttributeSet
}

/** Validates attributes received from a peer. Throws `ERR_MALFORMED`. */
export function checkReceived(attributes: Record<string, unknown>): void {
  try {
    checkAttributes(attributes)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', (cause as Error).message, { cause })
  }
}

/** Decodes a MessagePack map into a plain object. Throws `ERR_MALFORMED` for any other value. */
export function unpackMap(bytes: Uint8Array): Record<string, unknown> {
  const value = unpackCopy(bytes)
  if (!isRecord(value)) throw new MeshError('ERR_MALFORMED', 'a header block is not a map')
  return value
}

function isRecord(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

function malformed(key: string): MeshError {
  return new MeshError('ERR_MALFORMED', `an attribute set has no valid ${key}`, { details: { key } })
}
