import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { ROOT } from '../kit/project.ts'

describe('type checking', () => {
  it('passes for the public API type tests, the other tests and the scripts', () => {
    const compiler = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc')
    const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, '-p', 'tsconfig.json', '--listFiles'], {
      cwd: ROOT,
      encoding: 'utf8',
      maxBuffer: Number.POSITIVE_INFINITY
    })
    assert.equal(status, 0, stdout.match(/^.*error TS.*$/gm)?.join('\n') ?? stderr)
    assert.match(stdout, /test\/types\/api\.ts$/m)
  })
})
