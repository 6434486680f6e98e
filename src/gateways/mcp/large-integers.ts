/** Keeps the digits of integers that a double cannot hold on their way through the SDK, which uses plain JSON. */

import { Kind, survey } from '../../../protocols/envelope/kinds.ts'
import { mapBigints } from '../json-values.ts'

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

/** Replaces bigints with values that `JSON.stringify` writes as digits. */
export function withDigits<T>(json: T): T {
  return survey(json) & Kind.bigint ? (mapBigints(json, (value) => rawJSON(String(value))) as T) : json
}
