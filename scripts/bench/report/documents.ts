/** Writes everything that is generated from a run: the tables of docs/speed.md, its chart, and the README's figures. */
import { readFileSync, writeFileSync } from 'node:fs'
import { renderChart } from './chart.ts'
import { renderPage, renderReadme, renderSeparateHeadlines, renderSeparateTables } from './page.ts'
import type { Results } from './results.ts'

const ROOT = new URL('../../../', import.meta.url)

export function writeSeparateTables(prefix: string, results: Results): void {
  const file = new URL('docs/speed.md', ROOT)
  writeFileSync(file, renderSeparateTables(readFileSync(file, 'utf8'), prefix, results))
  const readme = new URL('README.md', ROOT)
  writeFileSync(readme, renderSeparateHeadlines(readFileSync(readme, 'utf8'), prefix, results))
}

/** Returns the errors. A file that fails is left unchanged, and the others are still written. */
export function writeDocuments(results: Results, root: URL = ROOT): Error[] {
  const documents: Record<string, (file: URL) => string> = {
    'docs/speed.md': (file) => renderPage(readFileSync(file, 'utf8'), results),
    'docs/speed.svg': () => renderChart(results.rows),
    'README.md': (file) => renderReadme(readFileSync(file, 'utf8'), results)
  }
  return Object.entries(documents).flatMap(([path, render]) => {
    try {
      const file = new URL(path, root)
      writeFileSync(file, render(file))
      return []
    } catch (cause) {
      return [new Error(`Cannot write ${path}.`, { cause })]
    }
  })
}
