/** Maps A2A parts to and from message data. */

import type { Part } from '@a2a-js/sdk'
import { isFile } from '../files.ts'
import { fromJsonValue, mayHaveTags, toJsonValue } from '../json-values.ts'

/**
 * A list that contains a file gives one part for each item. Null and undefined give no part, because the SDK reads a
 * null data part as one without content.
 */
export function toParts(data: unknown): Part[] {
  const values = Array.isArray(data) && data.some(isFile) ? data : [data]
  return values.filter((value) => value !== undefined && value !== null).map(toPart)
}

export function toPart(value: unknown): Part {
  if (typeof value === 'string') return partOf({ $case: 'text', value })
  if (value instanceof Uint8Array) return partOf({ $case: 'raw', value: Buffer.from(value) })
  if (!isFile(value)) return toDataPart(value)
  const { bytes, url, filename = '', mediaType = '' } = value as typeof value & { bytes?: Uint8Array; url: string }
  return { ...(bytes ? toPart(bytes) : partOf({ $case: 'url', value: url })), filename, mediaType }
}

export function toDataPart(value: unknown): Part {
  return partOf({ $case: 'data', value: toJsonValue(value) })
}

/** Restores the null data parts that the SDK has read as parts without content, which version 0.3 cannot write. */
export function withContent(parts: readonly Part[]): Part[] {
  return parts.map((part) => (part.content ? part : { ...part, content: { $case: 'data', value: null } }))
}

/** One part gives its value, and several give an array. Throws `ERR_MALFORMED` for an invalid tagged form. */
export function fromParts(parts: readonly Part[]): unknown {
  const values = parts.map(fromPart)
  return values.length > 1 ? values : values[0]
}

export function fromPart({ content, filename, mediaType }: Part): unknown {
  switch (content?.$case) {
    case 'text':
      return content.value
    case 'data':
      // Decoding tagged forms modifies the value, which the task keeps. Sending it makes a copy in any case.
      return mayHaveTags(content.value) ? fromJsonValue(structuredClone(content.value)) : content.value
    case 'url':
      return { url: content.value, filename, mediaType }
    case 'raw': {
      const bytes = new Uint8Array(content.value)
      return filename || mediaType ? { bytes, filename, mediaType } : bytes
    }
    default:
      return null
  }
}

export function isText({ content }: Part): boolean {
  return content?.$case === 'text'
}

export function textOf(parts: readonly Part[]): string {
  return parts.map(({ content }) => (content?.$case === 'text' ? content.value : '')).join('')
}

function partOf(content: Part['content']): Part {
  return { content, metadata: undefined, filename: '', mediaType: '' }
}
