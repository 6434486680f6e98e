/** Keeps the digits of integers that a double cannot hold on their way through the SDK, which uses plain JSON. */

import { Kind, survey } from '../../../protocols/envelope/values/kinds.ts'
import { mapBigints } from '../json-values.ts'

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

/** Replaces bigints with values that `JSON.stringify` writes as digits. */
export function withDigits<T>(json: T): T {
  return survey(json) & Kind.bigint ? (mapBigints(json, (value) => rawJSON(String(value))) as T) : json
}

/** A reviver for `JSON.parse`. An integer beyond 2 ** 53 stays as its text, which `JSON.stringify` writes unchanged. */
export function keepDigits(_key: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? rawJSON(source) : value
}
