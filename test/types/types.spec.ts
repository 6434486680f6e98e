import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { ROOT } from '../kit/project.ts'
import { typeErrors } from '../kit/type-errors.ts'

const CONFIG = { extends: join(ROOT, 'tsconfig.json') }

function sources(pattern: string): string[] {
  // The benchmark's peers are a project of their own.
  const files = globSync(pattern, { cwd: ROOT, exclude: ['scripts/bench/peers', '**/*.spec.ts'] })
  assert.notEqual(files.length, 0, `No file matches ${pattern}.`)
  return files.map((file) => join(ROOT, file))
}

describe('type checking [slow]', () => {
  it('passes for the public API type tests, the scripts and the examples', async function () {
    this.timeout(360_000)
    const files = ['test/types', 'scripts', 'examples'].flatMap((folder) => sources(`${folder}/**/*.ts`))
    assert.deepEqual(await typeErrors(files, CONFIG), [])
  })

  it('reports a wrong type and an expected error that does not occur', async () => {
    await using folder = await temporaryFolder()
    const file = join(folder.path, 'wrong.mts')
    await writeFile(file, 'export const a: string = undefined\n// @ts-expect-error\nexport const b = 1\n')
    const errors = await typeErrors([file], { ...CONFIG, compilerOptions: { types: [] } })
    assert.match(errors.join('\n'), /^.*wrong\.mts:1: TS2322.*\n.*wrong\.mts:2: TS2578.*$/)
  })
})
