import assert from 'node:assert/strict'
import type { Format } from '../../../protocols/envelope/message/message.ts'
import { chooseFormat, type FormatInput } from '../../../src/selection/core/format.ts'

const all: Format[] = ['messagepack', 'protobuf', 'json', 'erlang-term']
const question: FormatInput = {
  rules: { debugging: 'json', schemaEvolution: 'protobuf', sameRuntime: 'messagepack', otherLanguage: 'erlang-term' },
  debug: false,
  evolving: false,
  self: { formats: all, runtime: 'javascript' },
  peer: { formats: all, runtime: 'javascript' }
}
const chosen = (change: Partial<FormatInput>) => chooseFormat({ ...question, ...change }).chosen

describe('selection: format', () => {
  it('follows the first matching rule', () => {
    const cases: [Partial<FormatInput>, Format, RegExp][] = [
      [{}, 'messagepack', /uses the same runtime \(javascript\)/],
      [{ peer: { formats: all, runtime: 'beam' } }, 'erlang-term', /another runtime/],
      [{ peer: { formats: all, runtime: undefined } }, 'erlang-term', /another runtime/],
      [{ evolving: true }, 'protobuf', /schema/],
      [{ debug: true }, 'json', /debug/],
      [{ debug: true, evolving: true }, 'json', /debug/],
      [{ peer: undefined }, 'messagepack', /every node/]
    ]
    for (const [change, format, reason] of cases) {
      const choice = chooseFormat({ ...question, ...change })
      assert.equal(choice.chosen, format)
      assert.match(choice.reason, reason)
    }
  })

  it('defaults to the preferred format of the node', () => {
    const self = { ...question.self, formats: ['protobuf', 'json'] as const }
    assert.equal(chosen({ rules: {}, self }), 'protobuf')
    assert.equal(chosen({ rules: {}, self, debug: true, evolving: true }), 'protobuf')
  })

  it('is supported by both ends', () => {
    const peer = { formats: ['json', 'protobuf'] as const, runtime: 'javascript' }
    assert.equal(chosen({ peer }), 'protobuf')
    assert.equal(chosen({ peer: { ...peer, formats: ['json'] }, evolving: true }), 'json')
    assert.equal(chosen({ self: { formats: ['messagepack'], runtime: 'javascript' }, debug: true }), 'messagepack')
  })

  it('falls back to a universal format without a common one or a known peer', () => {
    const self = { formats: ['protobuf'] as const, runtime: 'javascript' }
    assert.equal(chosen({ self, peer: { formats: ['messagepack'], runtime: 'go' } }), 'messagepack')
    assert.equal(chosen({ self, peer: { formats: ['json'], runtime: 'go' } }), 'json')
    assert.equal(chosen({ self, peer: undefined, evolving: true }), 'messagepack')
  })
})
