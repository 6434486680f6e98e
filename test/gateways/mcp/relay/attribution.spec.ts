import assert from 'node:assert/strict'
import fc from 'fast-check'
import { Attribution, type Decision } from '../../../../src/gateways/mcp/relay/core/attribution.ts'

interface Call {
  client: string
  cancelled?: boolean
}
interface Question {
  cause: Call
  state: 'waiting' | 'given' | 'closed'
}

const step = fc.tuple(
  fc.constantFrom('start', 'start', 'ask', 'ask', 'answer', 'finish', 'cancel', 'expire'),
  fc.nat(9)
)

describe('the attribution of questions', () => {
  it("never gives a question to another client's call, and decides all of them in the end [slow]", () => {
    let given = 0
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
        const attribution = new Attribution<Call, Question>()
        const questions: Question[] = []
        const apply = (decisions: Decision<Call, Question>[]): void => {
          for (const { question, call } of decisions) {
            question.state = call === undefined ? 'closed' : 'given'
            if (call === undefined) continue
            assert.deepEqual([call.client, call.cancelled], [question.cause.client, undefined])
            given++
          }
        }
        for (const [kind, pick] of steps) {
          const call = [...attribution.calls][pick % attribution.calls.size]
          const question = questions[pick % questions.length]
          // A server does not answer a call while it waits for the answer to that call's question.
          const isBlocked = questions.some(({ cause, state }) => cause === call && state !== 'closed')
          if (kind === 'start') attribution.start({ client: 'aab'[pick % 3]! })
          else if (kind === 'expire' && question) apply(attribution.expire(question))
          else if (kind === 'answer' && question?.state === 'given') {
            attribution.settle(question)
            question.state = 'closed'
          } else if (kind === 'ask' && call) {
            questions.push({ cause: call, state: 'waiting' })
            apply(attribution.ask(questions.at(-1)!))
          } else if (kind === 'cancel' && call) apply(attribution.abandon(Object.assign(call, { cancelled: true })))
          else if (kind === 'finish' && call && (call.cancelled || !isBlocked)) apply(attribution.finish(call))
        }
        for (const call of attribution.calls) apply(attribution.abandon(Object.assign(call, { cancelled: true })))
        assert.ok(questions.every(({ state }) => state === 'closed'))
      }),
      { numRuns: 2_000 }
    )
    assert.ok(given > 1_000, `only ${given} questions were given to a call`)
  })
})
