import { MAX_ID_BYTES, MAX_KEY_BYTES, MAX_TOKENS } from '../../protocols/rate-limits/constants.ts'
import { invalidOption, unknownOption } from '../base/core/option-errors.ts'
import { checkWait } from '../messaging/options/options.ts'
import type { RateLimitDriver } from './rate-limit-driver.ts'
import type { RateLimits } from './types.ts'

/** Implements `node.rateLimits` and validates its arguments. `running` throws unless the node is running. */
export function rateLimits(rates: RateLimitDriver, running: () => void): RateLimits {
  return {
    create: (id, options) => {
      running()
      checkId(id)
      if (typeof options !== 'object' || options === null)
        throw invalidOption('options', 'an object with capacity and refillRate')
      const { capacity, refillRate, burst = 0, distributed = false, ...unknown } = options
      if (!isTokens(capacity, 1)) throw invalidOption('capacity', `an integer from 1 to ${MAX_TOKENS}`)
      if (!isTokens(burst, 0)) throw invalidOption('burst', `an integer from 0 to ${MAX_TOKENS}`)
      if (typeof refillRate !== 'number' || !(refillRate > 0) || refillRate > MAX_TOKENS) {
        throw invalidOption('refillRate', `a positive number of tokens per second, up to ${MAX_TOKENS}`)
      }
      if (typeof distributed !== 'boolean') throw invalidOption('distributed', 'true or false')
      for (const key of Object.keys(unknown)) throw unknownOption('A rate limit', key)
      return rates.create({ id, capacity, refillRate, burst, distributed })
    },
    acquire: async (id, tokens = 1, options = {}) => {
      // Handlers that finish during a graceful stop still need their tokens.
      if (!rates.has(id)) running()
      checkId(id)
      if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object or undefined')
      checkWait(options)
      const { key, wait, signal: _signal, timeout: _timeout, ...unknown } = options
      if (!isTokens(tokens, 1)) throw invalidOption('tokens', 'a positive integer')
      if (key !== undefined && !isText(key, MAX_KEY_BYTES))
        throw invalidOption('key', `a string of at most ${MAX_KEY_BYTES} bytes`)
      if (wait !== undefined && typeof wait !== 'boolean') throw invalidOption('wait', 'true or false')
      for (const key of Object.keys(unknown)) throw unknownOption('acquire()', key)
      return rates.acquire(id, tokens, options)
    },
    get: (id) => rates.get(id),
    remove: (id) => rates.remove(id)
  }
}

function checkId(id: unknown): void {
  if (id === '' || !isText(id, MAX_ID_BYTES)) throw invalidOption('id', `a string of 1 to ${MAX_ID_BYTES} bytes`)
}

function isText(value: unknown, limit: number): boolean {
  return typeof value === 'string' && value.isWellFormed() && Buffer.byteLength(value) <= limit
}

function isTokens(value: unknown, least: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= least && (value as number) <= MAX_TOKENS
}
