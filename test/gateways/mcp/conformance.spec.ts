import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ROOT } from '../../kit/project.ts'
import { fixtureThroughMesh, runSuite } from './conformance.ts'
import { Scope } from './kit.ts'

/** The `scenario/check` patterns in the table of exceptions in docs/mcp.md. */
async function documentedExceptions(revision: string): Promise<string[]> {
  const page = await readFile(join(ROOT, 'docs', 'mcp.md'), 'utf8')
  const rows = page.matchAll(new RegExp(`^\\| ${revision} \\| (\`[^|]+)\\|`, 'gm'))
  return [...rows].flatMap(([, cell]) => cell!.match(/(?<=`)[\w*/-]+(?=`)/g)!)
}

const matches = (pattern: string, id: string): boolean => new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(id)

describe('the official MCP conformance suite [slow]', function () {
  this.timeout(300_000)

  for (const [revision, upstream, minimum] of [
    ['2025-11-25', 'stdio', 81],
    ['2026-07-28', 'http', 167]
  ] as const) {
    it(`passes every check of ${revision} through the mesh, except those that the docs list`, async () => {
      await using scope = new Scope()
      const exceptions = await documentedExceptions(revision)
      const checks = await runSuite(await fixtureThroughMesh(scope, upstream), revision)
      const missed = checks.filter(({ status }) => status !== 'SUCCESS' && status !== 'INFO')
      assert.deepEqual(
        missed.filter(({ id }) => !exceptions.some((pattern) => matches(pattern, id))),
        []
      )
      const outdated = exceptions.filter((pattern) => !missed.some(({ id }) => matches(pattern, id)))
      assert.deepEqual(outdated, [], 'The docs list exceptions that now pass.')
      const passed = checks.filter(({ status }) => status === 'SUCCESS').length
      assert.ok(passed >= minimum, `only ${passed} checks passed`)
    })
  }
})
