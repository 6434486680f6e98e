/**
 * Copies of tool arguments in HTTP headers. In the 2026 revision, a property with the keyword `x-mcp-header: Name` is
 * repeated in the header `Mcp-Param-Name`, so that a proxy can route a call without reading its body. The SDK does this
 * only in its high-level classes, which the relay does not use.
 */

import { PROTOCOL_VERSION_META_KEY } from '@modelcontextprotocol/server'
import { propertyOf } from '../../../../protocols/errors.ts'
import { isJsonObject } from '../../json-values.ts'
import { withDigits } from '../large-integers.ts'

const KEYWORD = 'x-mcp-header'
const HEADER_MISMATCH = -32020
const HTTP_TOKEN = /^[\w!#$%&'*+.^`|~-]+$/
const HEADER_TYPES: readonly unknown[] = ['string', 'integer', 'boolean']
/** Printable ASCII with no space at either end. */
const PLAIN_VALUE = /^[!-~](?:[\t -~]*[!-~])?$/
const ENCODED_VALUE = /^=\?base64\?(.*)\?=$/s
const DECIMAL = /^-?\d+(?:\.\d+)?$/

type Schema = Readonly<Record<string, unknown>>

interface HeaderParam {
  readonly header: string
  readonly path: readonly string[]
  readonly schema: Schema
}

const cache = new WeakMap<Schema, HeaderParam[]>()

/** The headers that a hosted server expects with a call. */
export function paramHeaders(inputSchema: Schema, args: unknown): Record<string, string> {
  const headers: Record<string, string> = {}
  for (const { header, path } of headerParamsOf(inputSchema)) {
    const text = textOf(path.reduce(propertyOf, args))
    if (text !== undefined) headers[header] = PLAIN_VALUE.test(text) && !ENCODED_VALUE.test(text) ? text : encoded(text)
  }
  return headers
}

/** Returns the HTTP response for a 2026 tool call whose headers differ from its arguments. */
export async function refuseHeaderMismatch(
  catalog: { tool(name: string): Promise<{ readonly definition: { readonly inputSchema: Schema } } | undefined> },
  call: unknown,
  headers: Headers
): Promise<Response | undefined> {
  const params = propertyOf(call, 'params')
  if (!isJsonObject(params) || typeof params.name !== 'string') return undefined
  if (propertyOf(params._meta, PROTOCOL_VERSION_META_KEY) === undefined) return undefined
  // The call itself reports a tool that cannot be looked up.
  const tool = await catalog.tool(params.name).catch(() => undefined)
  const error = tool && headerMismatch(tool.definition.inputSchema, params.arguments, headers)
  const id = propertyOf(call, 'id')
  return error && Response.json(withDigits({ jsonrpc: '2.0', id, error }), { status: 400 })
}

/** Returns a JSON-RPC error if a header of a call differs from its argument. */
export function headerMismatch(
  inputSchema: Schema,
  args: unknown,
  headers: Headers
): { code: number; message: string } | undefined {
  for (const { header, path } of headerParamsOf(inputSchema)) {
    const value = path.reduce(propertyOf, args)
    if (matches(headers.get(header), value)) continue
    const message = `The header ${header} must repeat the argument "${path.join('.')}". List the tools again, and retry.`
    return { code: HEADER_MISMATCH, message }
  }
  return undefined
}

/** Removes the uses of the keyword that MCP forbids. An HTTP client would hide the tool, although stdio allows it. */
export function withValidHeaderParams(inputSchema: Schema): Schema {
  const valid = headerParamsOf(inputSchema).filter(({ schema }) => HEADER_TYPES.includes(schema.type))
  const kept = new Set<unknown>(valid.map(({ schema }) => schema))
  const clean = (json: unknown): unknown => {
    if (Array.isArray(json)) return json.map(clean)
    if (!isJsonObject(json)) return json
    // An object under this key is the schema of a property that has the keyword's name.
    const entries = Object.entries(json).filter(
      ([key, value]) => key !== KEYWORD || kept.has(json) || isJsonObject(value)
    )
    return Object.fromEntries(entries.map(([key, value]) => [key, clean(value)]))
  }
  return clean(inputSchema) as Schema
}

/** The keyword counts only on a chain of `properties`, and only the first use of a name counts. */
function headerParamsOf(inputSchema: Schema): HeaderParam[] {
  const cached = cache.get(inputSchema)
  if (cached !== undefined) return cached
  const byName = new Map<string, HeaderParam>()
  const visit = ({ properties }: Schema, parents: readonly string[]): void => {
    for (const [key, schema] of Object.entries(isJsonObject(properties) ? properties : {})) {
      if (!isJsonObject(schema)) continue
      const name = schema[KEYWORD]
      const path = [...parents, key]
      if (typeof name === 'string' && HTTP_TOKEN.test(name) && !byName.has(name.toLowerCase())) {
        byName.set(name.toLowerCase(), { header: `Mcp-Param-${name}`, path, schema })
      }
      visit(schema, path)
    }
  }
  visit(inputSchema, [])
  const params = [...byName.values()]
  cache.set(inputSchema, params)
  return params
}

function matches(header: string | null, value: unknown): boolean {
  if (value === undefined || value === null) return true
  const text = textOf(value)
  if (text === undefined) return header === null && typeof value !== 'object'
  if (header === null) return false
  if (ENCODED_VALUE.test(header)) return header === encoded(text)
  return typeof value === 'number' && DECIMAL.test(header) ? Number(header) === value : header === text
}

/** Objects and integers above 2^53 have no header form. */
function textOf(value: unknown): string | undefined {
  if (typeof value === 'number') return Math.abs(value) <= Number.MAX_SAFE_INTEGER ? String(value) : undefined
  return typeof value === 'string' || typeof value === 'boolean' ? String(value) : undefined
}

function encoded(text: string): string {
  return `=?base64?${Buffer.from(text).toString('base64')}?=`
}
