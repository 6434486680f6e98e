import assert from 'node:assert/strict'
import { JOB_CALLS } from '../../../protocols/replicated-jobs/call-codec.ts'
import { TOPIC_CALLS } from '../../../protocols/replicated-topics/call-codec.ts'
import { ACTIONS } from '../../../src/security/authorization/core/types.ts'
import { Scope } from '../../gateways/mcp/kit.ts'
import { type AccessMesh, accessMesh, USERS } from './mesh.ts'
import { BETWEEN_NODES, NONE, ROWS, WAYS } from './rows.ts'

/** A refusal, or the answer for an object that the user may not know of. Any other error fails the test. */
const REFUSAL = /ERR_FORBIDDEN|ERR_NO_SUCH_LETTER|-32001|-32602|you may not call it/

describe('the access table [fast]', () => {
  it('has a row for every action of the rules, the jobs and the topics', () => {
    const operations = [
      ...ACTIONS.map((action) => `rule ${action}`),
      ...Object.keys(JOB_CALLS.fields).map((op) => `jobs ${op}`),
      ...Object.keys(TOPIC_CALLS.fields).map((op) => `topics ${op}`)
    ]
    const covered = [...Object.values(ROWS).flatMap(({ covers }) => covers), ...Object.keys(BETWEEN_NODES)]
    assert.deepEqual(new Set(covered), new Set(operations))
    for (const [name, row] of Object.entries(ROWS))
      for (const way of WAYS) assert.ok(row[way] === NONE || typeof row[way] === 'function', `${name} by ${way}`)
  })

  describe('on real sockets [slow]', function () {
    this.timeout(60_000)
    const scope = new Scope()
    let mesh: AccessMesh
    let attempts = 1_000

    before(async () => {
      mesh = await accessMesh(scope)
    })
    after(() => scope.disposeAsync())

    for (const [name, row] of Object.entries(ROWS)) {
      for (const way of WAYS) {
        const attempt = row[way]
        if (attempt === NONE) continue
        const expected = row.allowedBy?.[way] ?? row.allowed
        it(`${name}, by ${way}: ${expected.join(' and ')}`, async () => {
          const allowed: string[] = []
          for (const user of USERS) {
            const fresh = `id-${attempts++}`
            const id = (await row.given?.(mesh.users.owner, fresh, way, mesh)) ?? fresh
            try {
              if ((await attempt(mesh.users[user], id, mesh)) !== false) allowed.push(user)
            } catch (error) {
              if (!REFUSAL.test(`${(error as { code?: unknown }).code} ${error}`)) throw error
            }
          }
          assert.deepEqual(allowed, expected)
        })
      }
    }
  })
})
