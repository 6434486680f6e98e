/** Turns an agent's reply into an MCP tool result, in which files become content blocks. */

import { isUtf8 } from 'node:buffer'
import type { CallToolResult, ContentBlock } from '@modelcontextprotocol/server'
import { toRemoteShape } from '../../../../protocols/errors.ts'
import { isFile } from '../../files.ts'
import { isJsonObject } from '../../json-values.ts'

/** A file in the JSON form of a reply. It has either `base64` or `url`. */
interface JsonFile {
  readonly base64?: string
  readonly url?: string | undefined
  readonly filename?: string | undefined
  readonly mediaType?: string | undefined
}

const NO_BYTES = new Uint8Array()
const TEXT_TYPE = /^text\/|^application\/(?:[^;]+\+)?(?:json|xml|yaml)\s*(?:;|$)/i
/** The types that clients display or pass to a model, for a file that has only a name. */
const MEDIA_TYPES = new Map([
  ['png', 'image/png'],
  ['jpg', 'image/jpeg'],
  ['jpeg', 'image/jpeg'],
  ['gif', 'image/gif'],
  ['webp', 'image/webp'],
  ['wav', 'audio/wav'],
  ['mp3', 'audio/mpeg'],
  ['pdf', 'application/pdf'],
  ['txt', 'text/plain']
])

/**
 * `json` is the reply, or the list of a stream's parts, as `toJsonValue` returns it. The structured content is always the
 * whole reply. The text, which a model reads, leaves out the bytes of files.
 */
export function agentResultOf(json: unknown): CallToolResult {
  const files: JsonFile[] = []
  const summary = withoutBytes(json, files)
  const uris = new Set<string>()
  const hasBytes = files.some(({ base64 }) => base64 !== undefined)
  const items = hasBytes ? [json].flat().map((item) => (typeof item === 'string' ? item : fileOf(item))) : undefined
  const content = items?.every((item) => item !== undefined)
    ? items.map((item) => (typeof item === 'string' ? textBlockOf(item) : blockOf(item, uris)))
    : [textBlockOf(summary), ...files.map((file) => blockOf(file, uris))]
  // The SDK would add a list as text, with its bytes, to a result that has no text.
  if (Array.isArray(json) && !content.some(({ type }) => type === 'text')) content.push(textBlockOf(summary))
  return { content, structuredContent: json }
}

/** A failure in the mesh is a result, which the model can read. */
export function errorResultOf(error: unknown): CallToolResult {
  const { code, message, retryable } = toRemoteShape(error)
  const content = [textBlockOf(`${code}: ${message}`)]
  return { isError: true, content, _meta: { 'phoenix-mesh/error': { code, retryable } } }
}

/** The text of a reply or of one part of a stream, without the bytes of its files. */
export function summaryOf(json: unknown): string {
  return textOf(withoutBytes(json, []))
}

/** Adds the files in `json` to `files`. Returns `json` itself if it has none, and otherwise a copy. */
function withoutBytes(json: unknown, files: JsonFile[]): unknown {
  if (typeof json !== 'object' || json === null) return json
  const file = fileOf(json)
  if (file !== undefined) {
    files.push(file)
    const { bytes: _, ...labels } = json as Record<string, unknown>
    return labels
  }
  const before = files.length
  const values = Object.values(json).map((value) => withoutBytes(value, files))
  if (files.length === before) return json
  return Array.isArray(json) ? values : Object.fromEntries(Object.keys(json).map((key, i) => [key, values[i]]))
}

function fileOf(json: unknown): JsonFile | undefined {
  if (!isJsonObject(json)) return undefined
  const { bytes, url } = json
  if (isJsonObject(bytes) && typeof bytes.$bytes === 'string' && Object.keys(bytes).length === 1) {
    const file = { ...json, bytes: NO_BYTES }
    return isFile(file) ? { ...file, base64: bytes.$bytes } : undefined
  }
  // Clients reject a result whose link is not a URI.
  return typeof url === 'string' && isFile(json) && URL.canParse(url) ? json : undefined
}

function blockOf({ base64, url = '', filename, mediaType }: JsonFile, uris: Set<string>): ContentBlock {
  const mimeType = mediaType || MEDIA_TYPES.get(/\.(\w+)$/.exec(filename ?? '')?.[1]?.toLowerCase() ?? '')
  if (base64 === undefined) {
    return { type: 'resource_link', uri: url, name: filename || url, ...(mimeType && { mimeType }) }
  }
  if (mimeType !== undefined && /^image\//i.test(mimeType)) return { type: 'image', data: base64, mimeType }
  if (mimeType !== undefined && /^audio\//i.test(mimeType)) return { type: 'audio', data: base64, mimeType }
  const resource = { uri: uniqueUri(filename, uris), mimeType: mimeType ?? 'application/octet-stream' }
  const bytes = TEXT_TYPE.test(resource.mimeType) ? Buffer.from(base64, 'base64') : undefined
  const body = bytes !== undefined && isUtf8(bytes) ? { text: bytes.toString() } : { blob: base64 }
  return { type: 'resource', resource: { ...resource, ...body } }
}

/** A `file:` URI would name a path on the client's machine. */
function uniqueUri(filename: string | undefined, uris: Set<string>): string {
  const name = encodeURIComponent((filename || 'file').toWellFormed())
  const uri = uris.has(`attachment:///${name}`) ? `attachment:///${uris.size + 1}/${name}` : `attachment:///${name}`
  uris.add(uri)
  return uri
}

function textBlockOf(json: unknown): ContentBlock {
  return { type: 'text', text: textOf(json) }
}

export function textOf(json: unknown): string {
  return typeof json === 'string' ? json : JSON.stringify(json)
}
