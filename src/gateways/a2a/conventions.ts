/** How the A2A fields that are not message data travel between a gateway, a handler and a remote agent's host. */

import { Message, Part, SendMessageRequest, StreamResponse } from '@a2a-js/sdk'
import { MeshError } from '../../../protocols/errors.ts'
import { isJsonObject, toJsonValue } from '../json-values.ts'
import { toDataPart, toPart, toParts, withContent } from './parts.ts'

/** Set in the metadata of a relay's operations if it continues a repeated turn without sending its message again. */
export const RESUMES = 'a2aResumes'

/** The names of the CloudEvents extensions. */
export const Extension = {
  task: 'a2atask',
  turn: 'a2aturn',
  messageId: 'a2amessage',
  /** The request as JSON without the content of its parts, or `true` if the data is the whole request. */
  request: 'a2arequest',
  /** The `A2A-Extensions` header. */
  extensions: 'a2aextensions',
  /** The fields that were left out of `request` because of their size, separated by commas. */
  omitted: 'a2aomitted',
  /** Asks a relay for the task's events instead of its values. */
  events: 'a2aevents',
  /** Tells a relay that the task waited for an authorization, and so may have continued by itself. */
  resume: 'a2aresume',
  /** Asks a relay to cancel the remote task with this id. */
  cancel: 'a2acancel'
} as const

/** How long a message waits while an earlier one opens their context at a remote agent. */
export const MAX_OPENING_MS = 30_000

/** With the other extensions, this fits the header of a replicated job. */
const MAX_REQUEST_BYTES = 6_144

/** Says that a task still waits for its authorization, but that its agent has closed the stream. */
export const STREAM_CLOSED = { a2aEvent: {} }

type Json = Record<string, unknown>

/** Encodes a request without the content of its parts. The largest fields are left out until it fits. */
export function describeRequest(request: SendMessageRequest): { json: string; omitted: string[] } {
  const wire = SendMessageRequest.toJSON({ ...request, message: { ...request.message!, parts: [] } }) as Json
  const message = wire.message as Json
  message.parts = request.message!.parts.map((part) => ({
    kind: part.content?.$case,
    ...(Part.toJSON({ ...part, content: undefined }) as Json)
  }))
  const omitted: string[] = []
  for (;;) {
    const json = JSON.stringify(wire)
    if (Buffer.byteLength(json) <= MAX_REQUEST_BYTES) return { json, omitted }
    const fields = [wire, message].flatMap((owner) =>
      Object.keys(owner)
        .filter((key) => owner[key] !== message)
        .map((key) => ({ owner, key, size: JSON.stringify(owner[key]).length }))
    )
    const { owner, key } = fields.reduce((a, b) => (b.size > a.size ? b : a))
    delete owner[key]
    omitted.push(owner === message ? `message.${key}` : key)
  }
}

/** Builds the request that a mesh message stands for. Throws `ERR_INVALID_MESSAGE` for an invalid description. */
export function restoreRequest(data: unknown, description: unknown): SendMessageRequest & { message: Message } {
  const wire = description === true ? data : parseDescription(description)
  if (!isJsonObject(wire)) {
    const rule = `extensions.${Extension.request} must be the JSON text of an object such as {"message":{"metadata":{}}}.`
    throw new MeshError('ERR_INVALID_MESSAGE', rule)
  }
  const given = isJsonObject(wire.message) ? wire.message : {}
  const described = Array.isArray(given.parts) ? given.parts.filter(isJsonObject) : []
  const parts = description === true ? withContent(described.map(Part.fromJSON)) : restoreParts(data, described)
  const message = { ...Message.fromJSON({ ...given, parts: [] }), parts }
  return { ...SendMessageRequest.fromJSON({ ...wire, message: undefined }), message }
}

function parseDescription(description: unknown): unknown {
  try {
    return description === undefined ? {} : JSON.parse(String(description))
  } catch {
    return undefined
  }
}

/** Descriptions that do not match the data are ignored, because a handler may forward them with other data. */
function restoreParts(data: unknown, described: readonly Json[]): Part[] {
  const values = described.length > 1 ? data : [data]
  if (!Array.isArray(values) || values.length !== described.length) return toParts(data)
  return described.map(({ kind, ...fields }, index) => {
    const part = kind === 'data' ? toDataPart(values[index]) : toPart(values[index])
    const { metadata, filename, mediaType } = Part.fromJSON(fields)
    return { ...part, metadata, filename: part.filename || filename, mediaType: part.mediaType || mediaType }
  })
}

export function wrapEvent(event: StreamResponse): unknown {
  return { a2aEvent: StreamResponse.toJSON(event) }
}

/** Reads `{ a2aEvent }`, which holds a stream event in the JSON form of version 1.0. Undefined for other values. */
export function unwrapEvent(value: unknown): StreamResponse | undefined {
  if (!isJsonObject(value) || !isJsonObject(value.a2aEvent) || Object.keys(value).length > 1) return undefined
  return StreamResponse.fromJSON(toJsonValue(value.a2aEvent))
}
