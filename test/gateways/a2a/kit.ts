/** A plain JSON-RPC client for version 1.0 of A2A. */

import { randomUUID } from 'node:crypto'
import type { Payload } from '../../../protocols/envelope/message/message.ts'

export const TOKENS = { alice: 'alice-0123456789abcdef', bob: 'bob-0123456789abcdef' }

export function messageOf(parts: string | object[], fields: object = {}, configuration?: object): object {
  const given = typeof parts === 'string' ? [{ text: parts }] : parts
  return { message: { messageId: randomUUID(), role: 'ROLE_USER', parts: given, ...fields }, configuration }
}

export function stateOf({ status }: Payload): string {
  return status.state.slice('TASK_STATE_'.length)
}

export class RpcClient {
  readonly #url: string
  readonly #token: string

  constructor(url: string, token: string = TOKENS.alice) {
    this.#url = url
    this.#token = token
  }

  /** Resolves once the response has begun. */
  post(method: string, params: object): Promise<Response> {
    const headers = {
      'content-type': 'application/json',
      'a2a-version': '1.0',
      ...(this.#token && { authorization: `Bearer ${this.#token}` })
    }
    return fetch(this.#url, {
      method: 'POST',
      headers,
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
    })
  }

  /** The result, without its `task` wrapper, or `{ error }`. */
  async call(method: string, params: object): Promise<Payload> {
    const { result, error } = (await (await this.post(method, params)).json()) as Payload
    return error ? { error } : (result.task ?? result)
  }

  send(...given: Parameters<typeof messageOf>): Promise<Payload> {
    return this.call('SendMessage', messageOf(...given))
  }
}

export async function eventsOf(response: Response): Promise<Payload[]> {
  return Array.from((await response.text()).matchAll(/^data: ([^\n]*)/gm), ([, json]) => JSON.parse(json!).result)
}
