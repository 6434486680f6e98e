/** Decodes the percent-encoded UTF-8 of paths, header values, queries and forms. */

const ESCAPES = /(?:%[0-9a-f]{2})+/gi
/** Each character of UTF-8 beyond ASCII has one of these bytes, and no letter of Latin-1 does. */
const AMBIGUOUS = /[\x80-\xbf]/

/** Returns undefined if the escapes are not UTF-8. A `%` that starts no escape is an ordinary character. */
export function decodeEscapes(text: string): string | undefined {
  try {
    return text.includes('%') ? text.replace(ESCAPES, decodeURIComponent) : text
  } catch {
    return undefined
  }
}

/**
 * Like `decodeEscapes`, for a part of a request's head. Node.js reads that as Latin-1, which would turn unescaped UTF-8
 * into wrong text, so the bytes from 128 to 191 must be escaped.
 */
export function decodeHeadValue(text: string): string | undefined {
  return AMBIGUOUS.test(text) ? undefined : decodeEscapes(text)
}

/** Returns an empty string for a segment of a path that is invalid. There, each `%` must start an escape. */
export function decodeSegment(segment: string): string {
  try {
    return AMBIGUOUS.test(segment) ? '' : decodeURIComponent(segment)
  } catch {
    return ''
  }
}

/** Splits a query or a form into its names and values, which keep their escapes. */
export function fieldsOf(text: string): [name: string, value: string][] {
  const fields: [string, string][] = []
  const spaced = text.includes('+') ? text.replaceAll('+', ' ') : text
  for (let start = 0, end = 0; start < spaced.length; start = end + 1) {
    end = spaced.indexOf('&', start)
    if (end < 0) end = spaced.length
    const field = spaced.slice(start, end)
    const equals = field.indexOf('=')
    if (equals >= 0) fields.push([field.slice(0, equals), field.slice(equals + 1)])
    else if (field !== '') fields.push([field, ''])
  }
  return fields
}
