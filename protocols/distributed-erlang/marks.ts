import { openTerm } from '../envelope/erlang-term/codec.ts'
import { Tag } from '../envelope/erlang-term/constants.ts'
import { NOT_DATA, writeData } from '../envelope/erlang-term/data-writer.ts'
import type { TermOutput } from '../envelope/erlang-term/output.ts'
import { readTerm } from '../envelope/erlang-term/term-reader.ts'
import { writeAtom, writePid, writeTerm, writeTupleHead } from '../envelope/erlang-term/term-writer.ts'
import { Pid } from '../envelope/erlang-term/terms.ts'

/**
 * Markers for Erlang terms with no JavaScript equivalent. They may appear anywhere in data sent to Erlang. `$pid` and
 * `$term` are received from Erlang and can be sent back.
 */
export type Marked =
  | { readonly $atom: string }
  | { readonly $tuple: readonly unknown[] }
  | { readonly $pid: string }
  | { readonly $term: Uint8Array }

/**
 * An atom, for data that goes to an Erlang node.
 *
 * @example
 * await planner.request({ name: 'stock', peer: 'shop@127.0.0.1' }, tuple(atom('reserve'), 'sku-1', 3))
 */
export function atom(name: string): { readonly $atom: string } {
  return { $atom: name }
}

/** A tuple, for data that goes to an Erlang node. */
export function tuple(...elements: readonly unknown[]): { readonly $tuple: readonly unknown[] } {
  return { $tuple: elements }
}

/** Writes a marker as its term, and a Map as an Erlang map if its keys remain distinct in Erlang. */
export function writeMarked(out: TermOutput, value: object, level: number): boolean {
  if (value instanceof Map) return writeMap(out, value, level)
  const mark = markOf(value)
  if (mark === undefined) return false
  const body = (value as Record<string, unknown>)[mark]
  if (mark === '$atom' && typeof body === 'string') writeAtom(out, body)
  else if (mark === '$tuple' && Array.isArray(body)) writeTuple(out, body, level)
  else if (mark === '$pid' && typeof body === 'string') writePid(out, parsePid(body) ?? refused())
  else if (mark === '$term' && body instanceof Uint8Array) writeTerm(out, readTerm(openTerm(body)))
  else return false
  return true
}

/** Returns the object's only key if it starts with `$`. */
function markOf(value: object): string | undefined {
  let mark: string | undefined
  for (const key in value) {
    if (mark !== undefined || key.charCodeAt(0) !== 0x24) return undefined
    mark = key
  }
  return mark
}

function refused(): never {
  throw NOT_DATA
}

function writeTuple(out: TermOutput, elements: readonly unknown[], level: number): void {
  writeTupleHead(out, elements.length)
  for (const element of elements) writeData(out, element, level)
}

function writeMap(out: TermOutput, map: ReadonlyMap<unknown, unknown>, level: number): boolean {
  const keys = new Set<unknown>()
  for (const key of map.keys()) keys.add(distinct(key))
  if (keys.size < map.size || keys.has(undefined)) return false
  out.head(Tag.map, map.size)
  for (const [key, value] of map) {
    writeData(out, key, level)
    writeData(out, value, level)
  }
  return true
}

/** Returns a key's identity under Erlang equality, or undefined for a complex key. */
function distinct(key: unknown): unknown {
  if (typeof key === 'string') return `"${key}`
  if (typeof key === 'number') return key
  const name =
    typeof key === 'object' && key !== null && markOf(key) === '$atom' ? (key as { $atom: unknown }).$atom : key
  return typeof name === 'string' || typeof name === 'boolean' ? `'${name}` : undefined
}

/** Parses a `$pid` string. Returns undefined if it is invalid. */
export function parsePid(text: string): Pid | undefined {
  const parts = /^<([^@]+@.+)\.(\d{1,10})\.(\d{1,10})\.(\d{1,10})>$/.exec(text)
  if (parts === null) return undefined
  const [, node, ...numbers] = parts as unknown as [string, string, string, string, string]
  const [id, serial, creation] = numbers.map(Number) as [number, number, number]
  return Math.max(id, serial, creation) > 0xffff_ffff ? undefined : new Pid(node, id, serial, creation)
}
