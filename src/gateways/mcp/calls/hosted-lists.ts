/** Lists the resources and prompts of hosted MCP servers. */

import { type Prompt, ProtocolErrorCode } from '@modelcontextprotocol/server'
import * as v from 'valibot'
import type { RequestOptions } from '../../../messaging/types.ts'
import type { Catalog } from '../catalog/catalog.ts'
import { serversWith } from '../catalog/catalog.ts'
import { decodeCursor, encodeCursor, PAGE_BYTES } from '../catalog/cursors.ts'
import { qualify } from '../catalog/resource-owners.ts'
import {
  clientExtension,
  type ForwardedMethod,
  LIST_FIELDS,
  type ListMethod,
  type ListPosition,
  PAGE_EXTENSION,
  POSITION
} from '../conventions.ts'
import { withDigits } from '../large-integers.ts'
import { toProtocolError, withFailover } from '../mesh-requests.ts'
import type { JsonObject } from '../relay/frames.ts'
import type { HostedCalls } from './hosted-calls.ts'

/** For a server that would otherwise hold up the lists of other servers. */
const LIST_TIMEOUT_MS = 15_000
/** A page is filled for this long, so that a client does not time out on a slow server with many pages. */
const PAGE_MS = 10_000
const MAX_PART_BYTES = 2 ** 20
/** Limits the part of a list that is kept for routing. */
const MAX_KEY_PARTS = 16

/** The servers that have more entries, each with the position of its next one. */
const CURSOR = v.array(v.tuple([v.string(), POSITION]))

export type ContentList = ListMethod & ForwardedMethod

interface MergedPage<T> {
  readonly listed: Listed<T>[]
  readonly more: { nextCursor?: string }
}

interface Listed<T> {
  readonly server: string
  readonly item: T
}

type ListRequest = Pick<RequestOptions, 'signal' | 'trace'> & { readonly client?: string | undefined }

/** Merges the lists of the exposed hosted servers, for one MCP request. */
export class HostedLists {
  readonly #catalog: Catalog
  readonly #hosted: HostedCalls
  readonly #request: ListRequest

  constructor(catalog: Catalog, hosted: HostedCalls, request: ListRequest) {
    this.#catalog = catalog
    this.#hosted = hosted
    this.#request = request
  }

  /** The page may be newer than the cached lists, so a URI that two servers have in it is qualified in any case. */
  async listResources(method: ContentList, uris: Promise<typeof qualify>, cursor?: string): Promise<JsonObject> {
    const { field, key } = LIST_FIELDS[method]
    const [{ listed, more }, uriOf] = await Promise.all([this.#page<Record<string, string>>(method, cursor), uris])
    const entries = [...Map.groupBy(listed, ({ item }) => item[key]!)].flatMap(([uri, same]) => {
      const byServer = [...Map.groupBy(same, ({ server }) => server)]
      return byServer.map(([server, [first]]) => ({
        ...first!.item,
        [key]: (byServer.length > 1 ? qualify : uriOf)(server, uri)
      }))
    })
    return { [field]: entries, ...more }
  }

  async listPrompts(cursor?: string): Promise<{ prompts: Prompt[] }> {
    const { listed, more } = await this.#page<Prompt>('prompts/list', cursor)
    return { prompts: listed.map(({ server, item }) => ({ ...item, name: `${server}_${item.name}` })), ...more }
  }

  /** The URIs, templates or names in one server's list. */
  async keys(server: string, method: ContentList): Promise<string[]> {
    const keys: string[] = []
    let from: ListPosition | undefined
    for (let parts = 0; parts === 0 || (from !== undefined && parts < MAX_KEY_PARTS); parts++) {
      const part = await this.#part<JsonObject>(server, method, { from, bytes: MAX_PART_BYTES }, LIST_TIMEOUT_MS)
      for (const item of part.items) keys.push(String(item[LIST_FIELDS[method].key]))
      from = part.next
    }
    return keys
  }

  /**
   * Asks all servers for a part in each round, so that every server is on the first page. One failing server must not
   * hide the others, so this fails only if all do. A server that fails after its first part stays in the cursor.
   */
  async #page<T>(method: ContentList, cursor: string | undefined): Promise<MergedPage<T>> {
    const servers = serversWith(await this.#catalog.agents(), method).map(({ name }) => name)
    const open = new Map<string, ListPosition | undefined>(
      cursor === undefined
        ? servers.map((server) => [server, undefined])
        : decodeCursor(CURSOR, cursor).filter(([server]) => servers.includes(server))
    )
    const timeout = open.size > 1 ? LIST_TIMEOUT_MS : Infinity
    const end = performance.now() + PAGE_MS
    const listed: Listed<T>[] = []
    const failures = new Map<string, unknown>()
    let answers = 0
    let room = PAGE_BYTES
    const read = async (server: string, bytes: number): Promise<void> => {
      const from = open.get(server)
      try {
        const { items, next } = await this.#part<T>(server, method, { from, bytes }, timeout)
        answers++
        room -= Buffer.byteLength(JSON.stringify(items))
        for (const item of items) listed.push({ server, item })
        if (next === undefined) open.delete(server)
        else open.set(server, next)
      } catch (error) {
        failures.set(server, error)
        if (from === undefined) open.delete(server)
      }
    }
    const unfinished = (): string[] => [...open.keys()].filter((server) => !failures.has(server))
    for (let asked = unfinished(); asked.length > 0; asked = unfinished()) {
      const bytes = Math.min(MAX_PART_BYTES, Math.floor(room / asked.length))
      await Promise.all(asked.map((server) => read(server, bytes)))
      if (room < MAX_PART_BYTES || performance.now() > end) break
    }
    if (answers === 0 && failures.size > 0) throw failures.values().next().value
    return { listed: listed.sort(byServer), more: open.size === 0 ? {} : { nextCursor: encodeCursor([...open]) } }
  }

  async #part<T>(
    server: string,
    method: ContentList,
    part: { from: ListPosition | undefined; bytes: number },
    timeout: number
  ): Promise<{ items: T[]; next?: ListPosition }> {
    const { client, ...request } = this.#request
    const extensions = { [PAGE_EXTENSION]: part.bytes, ...clientExtension(client) }
    const options = { ...request, type: method, idempotent: true, timeout, extensions }
    const params = part.from === undefined ? {} : { from: part.from }
    try {
      const { data } = await withFailover(async () => {
        const peer = await this.#hosted.pins.peerOf(server, method, client)
        return this.#catalog.agent().request({ name: server, peer }, params, options)
      })
      return { items: withDigits([...data[LIST_FIELDS[method].field]]), next: data.next }
    } catch (cause) {
      const error = toProtocolError(cause)
      if (error.code === ProtocolErrorCode.MethodNotFound) return { items: [] }
      throw error
    }
  }
}

function byServer(a: Listed<unknown>, b: Listed<unknown>): number {
  return Number(a.server > b.server) - Number(a.server < b.server)
}
