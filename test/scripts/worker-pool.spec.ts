import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runFiles } from '../../scripts/test/worker-pool.ts'
import { temporaryFolder } from '../kit/folder.ts'

describe('the test runner', () => {
  it('fails a file that focuses a test, cannot be loaded or ends its process, and runs the next', async () => {
    await using folder = await temporaryFolder()
    const files = {
      focused: `it.only('a', () => {}); it('b', () => {})`,
      broken: `throw new Error('no such helper')`,
      exits: `it('a', () => process.exit(0))`,
      sound: `it('a', () => {})`
    }
    const assignments = Object.keys(files).map((name) => ({ file: join(folder.path, `${name}.mjs`), titles: '' }))
    await Promise.all(Object.values(files).map((text, index) => writeFile(assignments[index].file, text)))
    const reports = []
    await runFiles(assignments, 1, (_, report) => reports.push(report))

    assert.deepEqual(
      reports.map(({ passed }) => passed.length),
      [0, 0, 0, 1]
    )
    assert.match(reports[0].failures.join(), /`\.only` forbidden/)
    assert.match(reports[1].failures.join(), /^cannot be loaded\nError: no such helper/)
    assert.deepEqual(reports[2].failures, ['terminated its process: 0'])
    assert.deepEqual(reports[3].failures, [])
  })

  it('is given no asynchronous suite, whose tests after the first await would never run', () => {
    const isAsynchronous = (file) => /\bdescribe\(.*, async \(\) => {$/m.test(readFileSync(file, 'utf8'))
    assert.deepEqual(globSync('test/**/*.ts').filter(isAsynchronous), [])
  })
})
