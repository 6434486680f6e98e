/** Keeps the digits of integers that a double cannot hold on their way through the SDK, which uses plain JSON. */

import { isDeepStrictEqual } from 'node:util'
import type { CallToolResult } from '@modelcontextprotocol/server'
import { checkData, type DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { parseText } from '../../../protocols/envelope/json.ts'
import { Kind, survey } from '../../../protocols/envelope/kinds.ts'
import { checkDepth } from '../../../protocols/envelope/tags.ts'
import { mapBigints } from '../json-values.ts'

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

/** A larger double is printed with an exponent, so it does not pass for an exact integer. */
const MAX_PRINTED_INTEGER = 1e21
const ROUNDING_NOTICE = 'Integers above 2^53 in the structured content of this result may have been rounded.'

/** Replaces bigints with values that `JSON.stringify` writes as digits. */
export function withDigits<T>(json: T): T {
  return survey(json) & Kind.bigint ? (mapBigints(json, (value) => rawJSON(String(value))) as T) : json
}

/**
 * The SDK has already rounded a result's structured content. Servers repeat that content as JSON text, as MCP
 * recommends, so it is parsed again from there. Without such text, the result gets a notice.
 */
export function withExactIntegers(result: CallToolResult, limit: DecodeLimit): CallToolResult {
  const { content, structuredContent } = result
  if (!mayBeRounded(structuredContent)) return result
  const blocks = content.flatMap((block) => (block.type === 'text' ? [block.text] : []))
  const texts = areWithin(blocks, limit) ? blocks.flatMap(parsed) : []
  // Python servers wrap a scalar or a list in `result`, and write one text block for each item of the list.
  const exact = [...texts, { result: texts[0] }, { result: texts }].find((candidate) =>
    isDeepStrictEqual(mapBigints(candidate, Number), structuredContent)
  )
  if (exact !== undefined) return { ...result, structuredContent: exact }
  return { ...result, content: [...content, { type: 'text', text: ROUNDING_NOTICE }] }
}

function mayBeRounded(json: unknown): boolean {
  if (typeof json === 'number') return Math.abs(json) > Number.MAX_SAFE_INTEGER && Math.abs(json) < MAX_PRINTED_INTEGER
  return typeof json === 'object' && json !== null && Object.values(json).some(mayBeRounded)
}

/** The blocks share one limit. Each is scanned by itself, because it need not be JSON. */
function areWithin(blocks: readonly string[], limit: DecodeLimit): boolean {
  try {
    let size = 0
    return blocks.every((text) => (size += checkData(Buffer.from(text), 'json', limit)) <= limit.decodedBytes)
  } catch {
    return false
  }
}

function parsed(text: string): [json: unknown] | [] {
  try {
    const json = parseText(text)
    checkDepth(json)
    return [json]
  } catch {
    return []
  }
}
