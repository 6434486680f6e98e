import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

const HOST = `12D3KooW${'H'.repeat(44)}`
const RULES = `
- { effect: allow, action: host, from: ${HOST}, to: planner }
- { effect: allow, action: request, from: planner, to: ledger, type: balance.* }
- { effect: deny, action: '*', from: mallory, to: '*' }
`

describe('phoenix auth with a rules file [fast]', () => {
  it('lists the rules', async () => {
    const { code, stdout } = await auth('--json')
    assert.equal(code, 0)
    assert.deepEqual(JSON.parse(stdout)[2], { effect: 'deny', action: '*', from: 'mallory', to: '*' })
  })

  it('explains a decision, and what would change it', async () => {
    const allowed = await auth('check', 'planner', 'request', 'ledger', '--type', 'balance.read')
    assert.match(allowed.stdout, /^allowed: a rule allows it.*\nto refuse it, add: .*balance\.read }\n/)
    assert.match(allowed.stdout, new RegExp(`host +${HOST} +planner`))
    assert.doesNotMatch(allowed.stdout, /only for agents of this node/)
    const unbound = await of(
      RULES.replace('to: planner }', 'to: other }'),
      'check',
      'planner',
      'request',
      'ledger',
      '--type',
      'balance.read'
    )
    assert.match(unbound.stdout, /^allowed: .*; only for agents of this node, since no host rule binds planner\n/)
    const nobody = await auth('check', 'planner', 'request', 'ledger')
    assert.match(nobody.stdout, /^refused: no rule allows it\nto allow it, add: .*to: ledger }\n/)
    const denied = await auth('check', 'mallory', 'send', 'ledger', '--json')
    const { allowed: isAllowed, rule, change } = JSON.parse(denied.stdout)
    assert.deepEqual([isAllowed, rule.from], [false, 'mallory'])
    assert.match(change, /^to allow it, remove the rule that denies it, and add: /)
  })

  it('reports an invalid rule with its location', async () => {
    assert.deepEqual([(await auth('check', 'planner', 'fly', 'ledger')).code], [2])
    for (const [text, problem] of [
      [
        '- { effect: alow, action: send, from: a, to: b }',
        /, line 1: \[0\]\.effect must be 'allow' or 'deny', not "alow"/
      ],
      ['- effect: deny\n  action: send\n  from: a', /, line 1: \[0\]\.to must be/],
      ['rules:\n  - { effect: deny, action: send, from: a*, to: b }', /, line 2: \[0\]\.from must be a string/],
      ['- { effect: deny, action: send, from: a, to: b, at: c }', /\[0\]\.at is not a valid rule key/],
      ['- { effect: deny', /, line 1: /],
      ['', /must be a list of rules/]
    ] as const) {
      const { code, stderr } = await of(text)
      assert.equal(code, 1)
      assert.match(stderr, problem)
    }
    assert.match((await within(['auth', '--rules', './none.yaml'])).stderr, /none\.yaml cannot be read \(ENOENT\)/)
  })
})

/** Runs the command on a rules file, with the default rules unless others are given. */
async function auth(...args: string[]) {
  return of(RULES, ...args)
}

async function of(rules: string, ...args: string[]) {
  await using folder = await temporaryFolder()
  const path = join(folder.path, 'authority.yaml')
  await writeFile(path, rules)
  return await within(['auth', ...args, '--rules', path])
}
