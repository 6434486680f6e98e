/** Answers the mesh requests for a hosted server's resources, templates and prompts. */

import { ProtocolErrorCode } from '@modelcontextprotocol/client'
import * as v from 'valibot'
import { propertyOf } from '../../../../protocols/errors.ts'
import type { RequestHandler } from '../../../agent/types.ts'
import { isJsonObject } from '../../json-values.ts'
import { LIST_FIELDS, type ListMethod, type ListPosition, PAGE_EXTENSION, POSITION } from '../conventions.ts'
import { withDigits } from '../large-integers.ts'
import type { HostedServer } from '../relay/hosted-server.ts'
import type { HostedSession } from '../relay/hosted-session.ts'
import { readList, START } from './list-pages.ts'
import { repairEntry } from './list-repair.ts'

/** A gateway waits longer than this for a part. */
const PART_MS = 5_000
const PAGE_TIMEOUT_MS = 300_000

const PART = v.object({ from: v.optional(POSITION), bytes: v.number() })

export interface ListHandlerOptions {
  readonly server: HostedServer
  readonly shared: HostedSession
  readonly maxBytes: number
  report(problem: string): void
}

/** With `PAGE_EXTENSION` the reply is one part and the position of the `next`. Otherwise it is the whole list. */
export function listHandler(method: ListMethod, options: ListHandlerOptions): RequestHandler {
  const { server, shared, maxBytes, report } = options
  const { field, key } = LIST_FIELDS[method]
  return async (message, { signal }) => {
    const { data, extensions, trace } = message
    using lease = await server.lease(message, signal, shared)
    const { upstream } = lease.session
    const rethrow = (error: unknown): Promise<never> => server.rethrow(lease.session, error)
    const { from, ...params } = isJsonObject(data) ? data : {}
    const size = extensions?.[PAGE_EXTENSION]
    const part = size === undefined ? undefined : v.parse(PART, { from, bytes: Number(size) })
    const _meta = { ...(isJsonObject(params._meta) && params._meta), ...trace }
    const fetchPage = (cursor: string | undefined) =>
      upstream.listPage(method, { ...params, _meta, cursor }, { timeout: PAGE_TIMEOUT_MS, signal }).catch(rethrow)
    const end = performance.now() + PART_MS
    const items: unknown[] = []
    // The other half is a margin for the encoding.
    let room = part === undefined ? Infinity : Math.min(part.bytes, maxBytes / 2)
    let next: ListPosition | undefined
    try {
      for await (const { item, position } of readList(method, fetchPage, part?.from ?? START, report)) {
        next = position
        if (item === undefined) {
          if (part !== undefined && performance.now() > end) return { [field]: items, next }
          continue
        }
        const { entry, changes } = repairEntry(method, item)
        const subject = `Entry ${JSON.stringify(String(entry?.[key] ?? position.offset).slice(0, 100))} of ${method}`
        if (changes.length > 0) report(`${subject} is ${entry ? 'changed' : 'left out'}: ${changes.join('; ')}.`)
        if (entry === undefined) continue
        const bytes = Buffer.byteLength(JSON.stringify(withDigits(entry)))
        if (bytes > maxBytes / 2) report(`${subject} is left out: it exceeds half of limits.messageBytes.`)
        else if (bytes > room && items.length > 0) return { [field]: items, next }
        else {
          room -= bytes
          items.push(entry)
        }
      }
    } catch (error) {
      // Many servers with resources have no list of templates. A gateway asks often, so this is not a handler failure.
      const isMissing = propertyOf(error, 'code') === ProtocolErrorCode.MethodNotFound
      if (part !== undefined && isMissing) return { [field]: items }
      // The request for the next part repeats the page that failed.
      if (part === undefined || items.length === 0) throw error
      return { [field]: items, next }
    }
    return { [field]: items }
  }
}
