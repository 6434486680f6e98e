import assert from 'node:assert/strict'
import type { ServerHttp2Stream } from 'node:http2'
import { Readable } from 'node:stream'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { readerFor } from '../../../protocols/http2/parts.ts'
import { DecodeBudget } from '../../../src/base/decode-budget.ts'
import type { HttpExchangeHost } from '../../../src/gateways/http2/listener/exchange.ts'
import { Http2Exchange } from '../../../src/gateways/http2/listener/http2-exchange.ts'
import { until } from '../../kit/until.ts'

const CRUMBS = 40_000

/** A one-byte view of a larger read buffer. Together, the buffers are ten times the allowance. */
function crumb(): Buffer {
  return Buffer.allocUnsafeSlow(256).fill('1').subarray(0, 1)
}

/** Resolves once at most 1 MiB of the memory that `fill` allocated is retained. */
async function leavesLittle(fill: () => void): Promise<void> {
  setFlagsFromString('--expose-gc')
  const collect: () => void = runInNewContext('gc')
  // While a flag differs, V8 rejects the compile cache for the worker's remaining files.
  setFlagsFromString('--no-expose-gc')
  collect()
  const before = process.memoryUsage().arrayBuffers
  fill()
  await until('the memory to be free', () => {
    collect()
    return process.memoryUsage().arrayBuffers - before < 2 ** 20
  })
}

/** One-byte HTTP/2 frames could make a node retain a thousand times the bytes sent. */
describe('a body sent byte by byte [slow]', () => {
  it('uses no extra memory when buffered whole', async () => {
    const stream = new Readable({ read() {} })
    const host: HttpExchangeHost = {
      next: 0,
      decoding: new DecodeBudget(2 ** 24),
      hold: () => true,
      release: () => {},
      wrote: () => {},
      claim: () => {},
      refused: () => {},
      ended: () => {}
    }
    const exchange = new Http2Exchange(stream as unknown as ServerHttp2Stream, {}, undefined!, host)
    const body = exchange.body(2 ** 20)
    await leavesLittle(() => {
      for (let i = 0; i < CRUMBS; i++) stream.push(crumb())
    })
    stream.push(null)
    assert.equal(Buffer.from(await body).toString(), '1'.repeat(CRUMBS))
  })

  it('uses no extra memory when read as a line', async () => {
    const reader = readerFor('application/x-ndjson', 2 ** 20)
    reader.push(Buffer.from('"'))
    await leavesLittle(() => {
      for (let i = 0; i < CRUMBS; i++) reader.push(crumb())
    })
    reader.push(Buffer.from('"'))
    assert.equal(reader.end().length, 1)
  })
})
