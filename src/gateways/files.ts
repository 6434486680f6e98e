/** Recognises the message data that the MCP and A2A bridges carry as a file. */

/** A file in message data: its content or its address, with an optional name and media type. */
export type FileValue = ({ readonly bytes: Uint8Array } | { readonly url: string }) & {
  readonly filename?: string | undefined
  readonly mediaType?: string | undefined
}

/**
 * Whether `data` is `{ bytes, filename, mediaType }` or `{ url, filename, mediaType }`. It needs `filename` or
 * `mediaType`, which may be empty, and may have no other property. `{ url }` and `{ url, title }` are ordinary data.
 */
export function isFile(data: unknown): data is FileValue {
  if (typeof data !== 'object' || data === null) return false
  const { bytes, url, filename, mediaType } = data as Record<string, unknown>
  const content = bytes instanceof Uint8Array ? 'bytes' : typeof url === 'string' ? 'url' : undefined
  if (content === undefined || (filename ?? mediaType) === undefined) return false
  return Object.entries(data).every(
    ([key, value]) =>
      key === content ||
      value === undefined ||
      ((key === 'filename' || key === 'mediaType') && typeof value === 'string')
  )
}
