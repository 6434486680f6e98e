import assert from 'node:assert/strict'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import fc from 'fast-check'
import { headerMismatch, paramHeaders, withValidHeaderParams } from '../../../src/gateways/mcp/catalog/param-headers.ts'
import { codePoint } from '../../kit/code-points.ts'
import { fixtureThroughMesh } from './conformance.ts'
import { INFO, MODERN, Scope } from './kit.ts'

const header = (type: string, name: unknown) => ({ type, 'x-mcp-header': name })
const objectOf = (properties: object) => ({ type: 'object', properties })

describe('MCP arguments in HTTP headers', () => {
  const schema = objectOf({ a: header('string', 'A'), nested: objectOf({ n: header('integer', 'N') }) })

  it('match the arguments that they were made from, and no others', () => {
    const value = fc.oneof(fc.string({ unit: codePoint }), fc.constantFrom('', ' a', '=?base64?YQ==?=', 'a\r\nb: c'))
    fc.assert(
      fc.property(value, fc.integer(), (a, n) => {
        const headers = new Headers(paramHeaders(schema, { a, nested: { n } }))
        assert.equal(headerMismatch(schema, { a, nested: { n } }, headers), undefined)
        assert.match(headerMismatch(schema, { a: `${a}x` }, headers)!.message, /Mcp-Param-A/)
        assert.match(headerMismatch(schema, { nested: { n: n + 1 } }, headers)!.message, /"nested.n"/)
      })
    )
  })

  it('are advertised only where MCP allows them', () => {
    const given = objectOf({
      valid: header('string', 'A'),
      twice: header('string', 'a'),
      spaced: header('string', 'B C'),
      fraction: header('number', 'D'),
      list: { items: header('string', 'E') },
      'x-mcp-header': { type: 'string' }
    })
    const string = { type: 'string' }
    assert.deepEqual(
      withValidHeaderParams(given),
      objectOf({
        valid: header('string', 'A'),
        twice: string,
        spaced: string,
        fraction: { type: 'number' },
        list: { items: string },
        'x-mcp-header': string
      })
    )
  })

  it('reach a server that requires them, from clients of both revisions', async () => {
    await using scope = new Scope()
    const url = new URL(await fixtureThroughMesh(scope, 'http'))
    for (const options of [{}, MODERN]) {
      const client = scope.adopt(new Client(INFO, options), (each) => each.close())
      await client.connect(new StreamableHTTPClientTransport(url))
      for (const region of ['west', ' Zürich']) {
        const { content } = await client.callTool({ name: 'test_custom_header', arguments: { region } })
        assert.deepEqual(content, [{ type: 'text', text: region }])
      }
    }
  })
})
