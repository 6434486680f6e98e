import assert from 'node:assert/strict'
import { Recording } from '../../src/ai/recording.ts'

describe('the recording of a stream', () => {
  it("keeps a provider's error whose message is not text", () => {
    for (const message of [{ toString: 1 }, { detail: 'busy' }, null]) {
      const error = { type: 'overloaded_error', message }
      assert.throws(() => new Recording().add({ type: 'error', error }), { ...error, message: JSON.stringify(error) })
    }
  })
})
