import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { JobRecord } from '../../../src/index.ts'

const RETRY_MS = 50

export interface Part {
  readonly sequence: number
  readonly attempt: number
  readonly progress: string
}

/** HTTP client that takes the front ends in turn, and repeats a call after a lost connection or a 5xx status. */
export class Client {
  /** The ids of the jobs that a front end has accepted. */
  readonly accepted = new Set<string>()
  readonly #token: string
  readonly #endpoints: () => string[]
  readonly #signal: AbortSignal
  #calls = 0

  constructor(token: string, endpoints: () => string[], signal: AbortSignal) {
    this.#token = token
    this.#endpoints = endpoints
    this.#signal = signal
  }

  async fetch(path: string, init: RequestInit = {}): Promise<Response> {
    const headers = { authorization: `Bearer ${this.#token}`, 'content-type': 'application/json', ...init.headers }
    for (;;) {
      const endpoints = this.#endpoints()
      const url = endpoints[this.#calls++ % endpoints.length] + path
      const signal = AbortSignal.any([this.#signal])
      const response = await fetch(url, { ...init, headers, signal }).catch(() => undefined)
      if (response !== undefined && response.status < 500) return response
      await sleep(RETRY_MS, undefined, { signal })
    }
  }

  post(query: Record<string, string>, data?: unknown): Promise<Response> {
    const path = `/replicated/jobs/assistant?${new URLSearchParams(query)}`
    return this.fetch(path, { method: 'POST', body: JSON.stringify(data ?? null) })
  }

  async submit(query: { type: string; id: string; key?: string }, data?: unknown): Promise<void> {
    const response = await this.post(query, data)
    assert.equal(response.status, 202, await response.text().catch(String))
    this.accepted.add(query.id)
  }

  /** Returns a job's final record. It resumes as an `EventSource` does. */
  async follow(id: string, onPart?: (part: Part) => void): Promise<JobRecord> {
    const headers: Record<string, string> = {}
    for (;;) {
      const response = await this.fetch(`/replicated/jobs/assistant/${id}/events`, { headers })
      if (response.status !== 200) assert.fail(`following ${id}: ${response.status} ${await response.text()}`)
      for await (const event of eventsOf(response)) {
        if (event.id !== undefined) headers['last-event-id'] = event.id
        if (event.event === 'progress') onPart?.(JSON.parse(event.data!))
        if (event.id?.endsWith('.final')) return JSON.parse(event.data!)
      }
    }
  }
}

type ServerSentEvent = Partial<Record<'event' | 'id' | 'data', string>>

/** Ends without an error when the connection is lost. */
async function* eventsOf(response: Response): AsyncGenerator<ServerSentEvent> {
  let pending = ''
  try {
    for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
      const blocks = (pending + text).split('\n\n')
      pending = blocks.pop()!
      for (const block of blocks)
        yield Object.fromEntries(block.matchAll(/^(\w+): ?(.*)$/gm).map(([, field, value]) => [field, value]))
    }
  } catch {}
}
