/** Checks that a hosted MCP server answers. */

import { setTimeout as sleep } from 'node:timers/promises'
import { type Client, ProtocolError, SdkErrorCode } from '@modelcontextprotocol/client'
import * as v from 'valibot'
import { propertyOf } from '../../../../protocols/errors.ts'
import { LISTS } from '../conventions.ts'
import { callErrorOf, statusOf } from '../transports/http-errors.ts'

const TIMEOUT_MS = 10_000
const HEDGE_DELAY_MS = 1_000
const MAX_MISSED_PINGS = 2

/**
 * Health check of one connection. Minimal servers ignore or refuse `ping`, so it is hedged with a list request until
 * the server has answered one. If the server only ever answers the list, the list replaces it.
 */
export class Pinger {
  readonly #client: Client
  #answersPing = false
  #missedPings = 0

  constructor(client: Client) {
    this.#client = client
  }

  /** Resolves on any JSON-RPC response. Otherwise it rejects with the error of the first request. */
  async ping(): Promise<void> {
    if (this.#client.getProtocolEra() === 'modern') return this.#request('server/discover')
    const list = LISTS.find((name) => this.#client.getServerCapabilities()?.[name] !== undefined)
    if (this.#answersPing || list === undefined) return this.#request('ping')
    if (this.#missedPings >= MAX_MISSED_PINGS) return this.#request(`${list}/list`)
    const ping = this.#request('ping').then(() => void (this.#answersPing = true))
    const hedge = async (): Promise<void> => {
      await Promise.race([ping.catch(() => {}), sleep(HEDGE_DELAY_MS, undefined, { ref: false })])
      if (this.#answersPing) return
      await this.#request(`${list}/list`)
      ping.catch((error: unknown) => {
        if (statusOf(error) !== 429) this.#missedPings++
      })
    }
    await Promise.any([ping, hedge()]).catch(() => ping)
  }

  async #request(method: string): Promise<void> {
    try {
      await this.#client.request({ method }, v.looseObject({}), { timeout: TIMEOUT_MS })
    } catch (error) {
      const isAnswer =
        callErrorOf(error) instanceof ProtocolError || propertyOf(error, 'code') === SdkErrorCode.InvalidResult
      if (!isAnswer) throw error
    }
  }
}
