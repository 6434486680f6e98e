/** Maps A2A parts to and from message data. */

import { Part } from '@a2a-js/sdk'
import { fromJsonValue, mayHaveTags, toJsonValue } from '../json-values.ts'

/** Null and undefined give no part, because the SDK reads a null data part as one without content. */
export function toParts(data: unknown): Part[] {
  if (data === undefined || data === null) return []
  if (typeof data === 'string') return [Part.fromJSON({ text: data })]
  if (data instanceof Uint8Array) return [Part.fromJSON({ raw: Buffer.from(data).toString('base64') })]
  return [Part.fromJSON({ data: toJsonValue(data) })]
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

export function textOf(parts: readonly Part[]): string {
  return parts.map(({ content }) => (content?.$case === 'text' ? content.value : '')).join('')
}
