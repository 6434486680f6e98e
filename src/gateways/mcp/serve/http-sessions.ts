/** The sessions of one caller's 2025 clients over HTTP. */

import { randomUUID } from 'node:crypto'
import { parsePlain } from '../../../../protocols/envelope/json/json.ts'
import { BoundedSet } from '../../../base/core/collections/bounded-map.ts'
import { isJsonObject } from '../../json-values.ts'
import { APPS_EXTENSION } from '../apps.ts'
import { ClientSession } from '../calls/client-session.ts'
import type { HostedCalls } from '../calls/hosted-calls.ts'
import { MAX_CLIENT_ID } from '../conventions.ts'
import { relayedPart } from '../relay/client-profile.ts'
import type { JsonObject } from '../relay/frames.ts'

const MAX_SESSIONS = 4_096

/** The id holds the client's capabilities, so every gateway knows them without having seen `initialize`. */
export function sessionIdFor(capabilities: unknown): string {
  const relayed = Object.entries(relayedPart(isJsonObject(capabilities) ? capabilities : {}))
  const known = (members: unknown): JsonObject =>
    Object.fromEntries(
      ['form', 'url', 'tools', 'context', APPS_EXTENSION]
        .filter((key) => key in (members as object))
        .map((key) => [key, {}])
    )
  const json = JSON.stringify(Object.fromEntries(relayed.map(([name, members]) => [name, known(members)])))
  return relayed.length === 0 ? randomUUID() : `${randomUUID()}.${Buffer.from(json).toString('base64url')}`
}

export function capabilitiesIn(id: string): JsonObject {
  const [, encoded] = id.split('.')
  try {
    const json = encoded === undefined ? undefined : parsePlain(Buffer.from(encoded, 'base64url'))
    return isJsonObject(json) ? relayedPart(json) : {}
  } catch {
    return {}
  }
}

/** Any id is valid until it is deleted. A session is kept here only for its stream, log level and subscriptions. */
export class HttpSessions {
  readonly #hosted: HostedCalls
  /** Least recently used first. */
  readonly #sessions = new Map<string, ClientSession>()
  readonly #deleted = new BoundedSet<string>(MAX_SESSIONS)
  #used = new Set<ClientSession>()

  constructor(hosted: HostedCalls) {
    this.#hosted = hosted
  }

  get size(): number {
    return this.#sessions.size
  }

  /** Undefined if the session was deleted, or if no gateway can have issued the id. */
  get(id: string): ClientSession | undefined {
    if (this.#deleted.has(id) || id.length > MAX_CLIENT_ID) return undefined
    const session = this.#sessions.get(id) ?? new ClientSession(this.#hosted, id, capabilitiesIn(id))
    if (!this.#sessions.delete(id) && this.#sessions.size >= MAX_SESSIONS) {
      const idle = this.#sessions.values().find(({ sink }) => sink === undefined)
      if (idle !== undefined) this.#forget(idle)
    }
    this.#sessions.set(id, session)
    this.#used.add(session)
    return session
  }

  delete(session: ClientSession): void {
    this.#deleted.add(session.id!)
    this.#forget(session)
  }

  /** Forgets the sessions that have had no request and no stream since the last sweep. */
  sweep(): void {
    const used = this.#used
    this.#used = new Set(this.#sessions.values().filter(({ sink }) => sink !== undefined))
    for (const session of this.#sessions.values())
      if (!used.has(session) && !this.#used.has(session)) this.#forget(session)
  }

  close(): void {
    for (const session of this.#sessions.values()) session.close()
  }

  /** A client whose state is lost gets 404, so that it opens a new session and subscribes again. */
  #forget(session: ClientSession): void {
    if (session.hasSubscriptions) this.#deleted.add(session.id!)
    this.#sessions.delete(session.id!)
    this.#used.delete(session)
    session.close()
  }
}
