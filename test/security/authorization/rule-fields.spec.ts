import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { ACTIONS, type Rule, TYPED_ACTIONS } from '../../../src/security/authorization/core/types.ts'
import { openInternals } from '../../kit/node-internals.ts'
import { record } from '../../kit/record.ts'

const ALL: Rule = { effect: 'allow', action: '*', from: '*', to: '*' }

describe('authority: the fields of a rule', () => {
  it('never void a deny or widen an allow, and are explained as they are enforced', async () => {
    await using remote = await openInternals({ zone: 'eu' })
    await using own = await openInternals({ bootstrap: remote.node.multiaddrs })
    const [{ peer }, { node, services }] = [remote, own]
    const { authority } = services
    const events = record(node.events())
    let seen = 0
    const newWarnings = async (): Promise<number> => {
      await setImmediate()
      const before = seen
      seen = events.all.filter(({ kind }) => kind === 'authority-type-ignored').length
      return seen - before
    }
    for (const action of ACTIONS) {
      const isTyped = TYPED_ACTIONS.has(action)
      const allows = (...rules: Rule[]): boolean => {
        node.authority.use(rules)
        const refusal = isTyped
          ? authority.check(action, { peer }, 'x', 't').refusal
          : authority.checkHost(action, peer, 'x')
        assert.equal(node.authority.explain(peer, action, 'x', { type: 't' }).allowed, refusal === undefined, action)
        return refusal === undefined
      }
      const exact: Rule = { effect: 'allow', action, from: peer, to: 'x', zone: 'eu' }
      const everything = [ALL, { ...ALL, action }]
      for (const [field, fitting] of Object.entries({ from: peer, to: 'x', zone: 'eu', type: 't' })) {
        for (const value of [fitting, 'other']) {
          const rule = { ...exact, [field]: value }
          const isIgnored = field === 'type' && !isTyped
          const what = `${action} with ${field} ${value}`
          assert.equal(allows(rule), value === fitting && !isIgnored, `allow ${what}`)
          assert.equal(
            allows(...everything, { ...rule, effect: 'deny' }),
            value !== fitting && !isIgnored,
            `deny ${what}`
          )
          assert.equal(await newWarnings(), isIgnored ? 2 : 0, `warnings for ${what}`)
        }
      }
      const isCovered = isTyped || action === 'subscribe'
      assert.equal(allows(...everything, { ...ALL, effect: 'deny', type: 't' }), !isCovered, action)
      assert.equal(await newWarnings(), 1)
    }
  })
})
