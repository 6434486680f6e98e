/** A mock model provider on loopback, and assertions on how an error is classified. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type OutgoingHttpHeaders, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { inspect, isDeepStrictEqual } from 'node:util'
import { type Transient, transientOf } from '../../../src/delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from '../../../src/jobs/worker/step-error.ts'

export const NOW = Date.UTC(2027, 0, 1)

export type Answer = (response: ServerResponse) => void

/** Gives the answers in order, and then repeats the last one. */
export async function mockProvider(...answers: Answer[]) {
  const responses: ServerResponse[] = []
  const server = createServer((request, response) => {
    const answer = answers[responses.push(response) - 1] ?? answers.at(-1)!
    request.resume().on('end', () => answer(response))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    responses,
    async [Symbol.asyncDispose]() {
      server.close().closeAllConnections()
      await once(server, 'close')
    }
  }
}

export function json(status: number, body: unknown = {}, headers: OutgoingHttpHeaders = {}): Answer {
  return (response) => {
    response.writeHead(status, { 'content-type': 'application/json', ...headers }).end(JSON.stringify(body))
  }
}

/** Starts a stream of server-sent events, and leaves it open. An event's `type` is also its name. */
export function openStream(...events: object[]): Answer {
  const textOf = (event: object) =>
    `${'type' in event ? `event: ${event.type}\n` : ''}data: ${JSON.stringify(event)}\n\n`
  return (response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write(events.map(textOf).join(''))
  }
}

export function stream(...events: object[]): Answer {
  return (response) => {
    openStream(...events)(response)
    response.end()
  }
}

export function rejectionOf(call: PromiseLike<unknown>): PromiseLike<unknown> {
  return call.then(
    () => assert.fail('the call succeeded'),
    (error) => error
  )
}

/** What `call` throws when the provider gives these answers. */
export async function errorOf(call: (url: string) => PromiseLike<unknown>, ...answers: Answer[]): Promise<unknown> {
  await using provider = await mockProvider(...answers)
  return await rejectionOf(call(provider.url))
}

export function replayed(error: unknown): unknown {
  return decodeStepError(encodeStepError(error))
}

/** A replayed error is classified again, so it must get the same verdict. */
function assertVerdict(error: unknown, expected: Transient | undefined): void {
  for (const [kind, one] of Object.entries({ thrown: error, replayed: replayed(error) })) {
    const actual = transientOf(one, NOW)
    if (!isDeepStrictEqual(actual, expected))
      assert.fail(`expected ${inspect(expected)}, got ${inspect(actual)} for the ${kind} ${inspect(one, { depth: 4 })}`)
  }
}

export function assertTransient(error: unknown, retryAfter?: number): void {
  assertVerdict(error, { retryAfter })
}

export function assertNotTransient(error: unknown): void {
  assertVerdict(error, undefined)
}
