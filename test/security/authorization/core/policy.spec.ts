import assert from 'node:assert/strict'
import fc from 'fast-check'
import { Policy } from '../../../../src/security/authorization/core/policy.ts'
import { ACTIONS, type Action, type Principal, type Rule } from '../../../../src/security/authorization/core/types.ts'

const SELF = `12D3KooW${'S'.repeat(44)}`
const HOST = `12D3KooW${'H'.repeat(44)}`
const OTHER = `12D3KooW${'G'.repeat(44)}`

const allow = (action: Rule['action'], from: string, to: string, more: Partial<Rule> = {}): Rule => {
  return { effect: 'allow', action, from, to, ...more }
}
const deny = (...given: Parameters<typeof allow>): Rule => ({ ...allow(...given), effect: 'deny' })

/** Returns whether each query is allowed. */
function judged(rules: Rule[], ...asked: [action: Action, from: Principal, to: string, type?: string][]): boolean[] {
  const policy = new Policy(rules, SELF)
  return asked.map((one) => policy.refusal(...one) === undefined)
}

describe('Policy', () => {
  it('allows everything without rules, and otherwise denies by default', () => {
    const planner = { peer: SELF, agent: 'planner' }
    assert.deepEqual(judged([], ['request', planner, 'worker']), [true])
    const rules = [allow('request', 'planner', 'worker')]
    assert.deepEqual(
      judged(rules, ['request', planner, 'worker'], ['send', planner, 'worker'], ['request', planner, 'ledger']),
      [true, false, false]
    )
  })

  it('trusts an agent name only if a host rule binds it', () => {
    const rules = [
      allow('request', 'planner', 'worker'),
      allow('host', HOST, 'planner'),
      allow('host', 'key-1', 'planner')
    ]
    assert.deepEqual(
      judged(
        rules,
        ['request', { peer: HOST, agent: 'planner' }, 'worker'],
        ['request', { peer: OTHER, agent: 'planner' }, 'worker'],
        ['request', { peer: OTHER, agent: 'planner', key: 'key-1' }, 'worker'],
        ['request', { peer: OTHER, agent: 'planner', key: 'key-2' }, 'worker']
      ),
      [true, false, true, false]
    )
  })

  it("grants a host's permissions neither to agents named after it nor to its gateway callers", () => {
    const rules = [allow('host', '*', '*'), allow('request', HOST, 'worker'), allow('request', 'billing', 'worker')]
    assert.deepEqual(
      judged(
        rules,
        ['request', { peer: OTHER, agent: HOST }, 'worker'],
        ['request', { peer: HOST, certificate: 'stranger' }, 'worker'],
        ['request', { peer: HOST, certificate: 'billing' }, 'worker']
      ),
      [false, false, true]
    )
  })

  it('allows a pattern of topics as a whole or not at all', () => {
    const rules = [allow('subscribe', 'audit', 'orders.>'), deny('subscribe', 'audit', 'orders.*.secret')]
    const audit = { peer: SELF, agent: 'audit' }
    const patterns = ['orders.eu.created', 'orders.eu.*', 'orders.>', 'orders.eu', '>', '*', 'orders.eu.secret']
    assert.deepEqual(judged(rules, ...patterns.map((to): [Action, Principal, string] => ['subscribe', audit, to])), [
      true,
      false,
      false,
      true,
      false,
      false,
      false
    ])
  })

  it('gives a host the host-level permissions of its bound names', () => {
    const rules = [
      ...[allow('subscribe', 'audit.*', 'orders.>'), allow('host', HOST, 'audit.eu')],
      ...[allow('vote', OTHER, 'config'), deny('vote', HOST, '*')]
    ]
    const policy = new Policy(rules, SELF)
    const may = (action: Action, peer: string, to: string) => policy.decideForHost(action, { peer }, to).allowed
    assert.deepEqual([may('subscribe', HOST, 'orders.a'), may('subscribe', OTHER, 'orders.a')], [true, false])
    assert.deepEqual([may('vote', HOST, 'config'), may('vote', OTHER, 'config')], [false, true])
  })

  it('reveals the rule in the details but not in the message', () => {
    const rule = deny('*', 'mallory', '*')
    const error = new Policy([allow('*', '*', '*'), rule], SELF).refusal(
      'send',
      { peer: SELF, agent: 'mallory' },
      'bank'
    )
    assert.equal(error?.code, 'ERR_FORBIDDEN')
    assert.equal(error.message, 'mallory may not send bank')
    assert.equal(error.details?.['rule'], rule)
  })

  it('agrees with a linear scan of the rules [slow]', () => {
    fc.assert(
      fc.property(
        fc.array(rules, { maxLength: 12 }),
        fc.array(questions, { minLength: 1, maxLength: 20 }),
        (given, asked) => {
          const policy = new Policy(given, SELF)
          // The second call uses the cache.
          for (const [action, from, to, type] of [...asked, ...asked]) {
            assert.equal(policy.decide(action, from, to, type).allowed, reads(given, action, from, to, type))
          }
        }
      ),
      { numRuns: 2_000 }
    )
  })
})

const action = fc.constantFrom<Action>('request', 'send', 'host', 'subscribe')
const token = fc.constantFrom('a', 'b', '*')
const name = fc.oneof(fc.constantFrom('a', 'b', 'a.b', 'a.a', 'b.a.b'), fc.constantFrom('a\nb', '', '1 a'))
const pattern = fc.oneof(
  name,
  fc.array(token, { minLength: 1, maxLength: 3 }).map((tokens) => tokens.join('.')),
  fc.array(token, { maxLength: 2 }).map((tokens) => [...tokens, '>'].join('.'))
)
const zone = fc.option(fc.constantFrom('eu-a', 'eu-b'), { nil: undefined })
const key = fc.option(fc.constantFrom('key-1', 'a'), { nil: undefined })
const maybe = fc.option(name, { nil: undefined })
const peer = fc.constantFrom(SELF, HOST, OTHER)
const rules: fc.Arbitrary<Rule> = fc.record({
  effect: fc.constantFrom('allow', 'allow', 'deny'),
  action: fc.oneof(action, fc.constantFrom('*' as const)),
  from: fc.oneof(pattern, peer, fc.constantFrom('key-1')),
  to: pattern,
  type: fc.option(pattern, { nil: undefined }),
  zone
})
const questions = fc.tuple(action, fc.record({ peer, agent: maybe, key, certificate: maybe, zone }), name, name)

/** Reference implementation. */
function reads(rules: readonly Rule[], action: Action, from: Principal, to: string, type: string): boolean {
  if (rules.length === 0) return true
  const matching = rules.filter((rule) => {
    const concerned = [rule.action === '*' || rule.action === action, isLike(rule.to, to)]
    const narrowed = [hasType(rule, action, type), rule.zone === undefined || rule.zone === from.zone]
    return [...concerned, ...narrowed].every(Boolean) && isFrom(rules, rule.from, from)
  })
  return matching.some(({ effect }) => effect === 'allow') && !matching.some(({ effect }) => effect === 'deny')
}

function hasType(rule: Rule, action: Action, type: string): boolean {
  if (rule.type === undefined) return true
  if (action === 'request' || action === 'send') return isLike(rule.type, type)
  if (rule.effect === 'deny' && (action === 'subscribe' || rule.action === action)) return true
  return action === 'subscribe' ? rule.type === '*' || rule.type === '>' : isLike(rule.type, '')
}

function isFrom(rules: readonly Rule[], whom: string, from: Principal): boolean {
  if (whom === '*' || whom === '>' || whom === from.key) return true
  if (whom.startsWith('12D3')) return whom === from.peer && from.certificate === undefined
  const name = from.certificate ?? from.agent
  if (name === undefined || !isLike(whom, name)) return false
  const { peer, key, zone } = from
  return peer === SELF || reads(rules, 'host', { peer, key, zone }, name, '')
}

function isLike(pattern: string, name: string): boolean {
  if (pattern === '*' || pattern === name) return true
  const parts = pattern.split('.').map((token) => (token === '*' ? '[^.]*' : token === '>' ? '.*' : token))
  return new RegExp(`^${parts.join('\\.')}$`, 's').test(name)
}

describe('actions', () => {
  it('match the public API', () => {
    const names = 'request,send,publish,subscribe,host,vote,propose,read,lock,gossip,pipeline,admin,state,limit,notify'
    assert.equal(ACTIONS.join(), names)
  })
})
