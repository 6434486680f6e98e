import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from '../../kit/project.ts'

const read = (path: string) => JSON.parse(readFileSync(join(ROOT, path), 'utf8'))

describe('the MCP SDK', () => {
  it('is pinned to the installed version, because the bridge patches a transport', () => {
    const { dependencies } = read('package.json')
    const names = Object.keys(dependencies).filter((name) => name.startsWith('@modelcontextprotocol/'))
    assert.ok(names.length > 0)
    for (const name of names) {
      const installed = read(`node_modules/${name}/package.json`)
      assert.equal(dependencies[name], installed.version, name)
      assert.equal(read('package-lock.json').packages[''].dependencies[name], installed.version, name)
      assert.match(installed.dependencies['@modelcontextprotocol/core'], /^[\d.]+$/, `the core of ${name}`)
    }
  })
})
