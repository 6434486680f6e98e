import assert from 'node:assert/strict'
import { ListDownloads, type OfferedList } from '../../../src/security/roles/core/list-downloads.ts'
import { numbers } from '../../kit/numbers.ts'

function listOf(id: string, bytes = 1_000_000): OfferedList {
  return { id, series: 's', number: '1', base: '', issued: 0, entries: 1, bytes, isReturned: false }
}

describe('ListDownloads', () => {
  const started = (downloads: ListDownloads, now = 0): string[] => downloads.next(now, () => true).map(([peer]) => peer)

  it('leaves room for others when many peers share a certificate', () => {
    const downloads = new ListDownloads(() => true)
    for (const i of numbers(9)) downloads.offered(`copy-${i}`, 'shared', [listOf(`${i}`)])
    downloads.offered('cloud', 'own', [listOf('genuine')])
    assert.deepEqual(started(downloads), ['copy-0', 'copy-1', 'cloud'])
  })

  it('bounds the large downloads, and lets a small one pass them', () => {
    const downloads = new ListDownloads(() => true)
    for (const i of numbers(9)) downloads.offered(`${i}`, `${i}`, [listOf(`${i}`, i === 8 ? 300 : undefined)])
    assert.deepEqual(started(downloads), ['0', '1', '2', '3', '8'])
  })

  it('repeats a failed download after a pause', () => {
    const downloads = new ListDownloads(() => true)
    downloads.offered('cloud', 'own', [listOf('a')])
    started(downloads)
    downloads.ended('cloud', 'failed', 0)
    assert.deepEqual([started(downloads), started(downloads, 1_000)], [[], ['cloud']])
  })
})
