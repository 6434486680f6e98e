import assert from 'node:assert/strict'
import fc from 'fast-check'
import { CallRequest } from '../../src/ai/request.ts'

describe('the name of a call', () => {
  const MESSAGES = ['user', 'assistant', 'system', 'user'].map((role, i) => ({ role, content: `text ${i}` }))
  const nameOf = (run: object, messages: object[]) =>
    new CallRequest(run, 'streamText', undefined, { model: 'tea', messages } as never).stepName

  it('does not depend on the earlier calls of its run', () => {
    fc.assert(
      fc.property(fc.array(fc.array(fc.constantFrom(...MESSAGES), { maxLength: 3 })), (lists) => {
        const run = {}
        for (const list of lists) assert.equal(nameOf(run, list), nameOf({}, structuredClone(list)))
      })
    )
  })

  it('stays the same in later releases, because running jobs find their steps by it', () => {
    assert.equal(nameOf({}, MESSAGES), 'streamText bb667973910a2b7a5440')
  })
})
