//! A size-class allocator for znode bodies (name and data). Bodies of similar length share a page of equal-sized cells,
//! which avoids a heap allocation per znode.

/// Number of cells in a shared page.
const CELLS_PER_PAGE: usize = 256;
/// Largest body that is stored in a shared page, in bytes. A larger body gets its own page.
const MAX_SHARED_BYTES: usize = 4096;
/// Number of size classes per doubling of the cell size. Above the smallest classes, less than a ninth of a cell is
/// wasted.
const CLASSES_PER_DOUBLING: usize = 8;
/// The smallest cell size, in bytes, and the smallest difference between two size classes.
const MIN_CELL_BYTES: usize = 8;
/// Sentinel for an empty free list.
const NO_CELL: u16 = u16::MAX;

/// The location of a body: a page, and a cell within that page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ZnodeNameAndDataLocation {
    pub(super) page: u32,
    pub(super) cell: u8,
}

/// A slab allocator for the bodies of one tree's znodes. A body is a znode's name and data, stored together.
///
/// A body of up to [`MAX_SHARED_BYTES`] gets a cell in a page of its size class. A larger one gets its own page.
#[derive(Debug, Default)]
pub(super) struct ZnodeNameAndDataAllocator {
    pages: Vec<ZnodeNameAndDataPage>,
    /// For each size class, the pages that have a free cell. The last one is used first.
    open_pages: Vec<Vec<u32>>,
    /// Indexes of freed single-body pages, available for reuse.
    vacant: Vec<u32>,
}

/// A page of equal-sized cells.
#[derive(Debug)]
struct ZnodeNameAndDataPage {
    /// The cells' memory. It is released when the page becomes empty, unless this page will serve the next allocation
    /// of its size class.
    bytes: Box<[u8]>,
    /// The size of each cell, in bytes.
    length: usize,
    used: u16,
    /// Index of the first cell that has never been allocated.
    first_unused: u16,
    /// Head of the free list. The first byte of a free cell is the index of the next free cell, and the last one points
    /// to itself.
    free_head: u16,
    has_free_cell: bool,
}

impl ZnodeNameAndDataAllocator {
    /// Allocates a cell of at least `bytes` bytes. Its initial contents are unspecified.
    pub(super) fn allocate(&mut self, bytes: usize) -> ZnodeNameAndDataLocation {
        let length = cell_size(bytes);
        if length > MAX_SHARED_BYTES {
            return ZnodeNameAndDataLocation { page: self.allocate_large(length), cell: 0 };
        }
        let class = size_class(length);
        if self.open_pages.len() <= class {
            self.open_pages.resize_with(class + 1, Vec::new);
        }
        let index = self.open_pages[class].last().copied().unwrap_or_else(|| {
            self.pages.push(ZnodeNameAndDataPage::new(length));
            let index = (self.pages.len() - 1) as u32;
            self.open_pages[class].push(index);
            index
        });
        let page = &mut self.pages[index as usize];
        let cell = page.allocate();
        if usize::from(page.used) == CELLS_PER_PAGE {
            page.has_free_cell = false;
            self.open_pages[class].pop();
        }
        ZnodeNameAndDataLocation { page: index, cell }
    }

    /// Frees a cell.
    pub(super) fn free(&mut self, cell_id: ZnodeNameAndDataLocation) {
        let Some(page) = self.pages.get_mut(cell_id.page as usize) else { return };
        if page.length > MAX_SHARED_BYTES {
            page.bytes = Box::default();
            self.vacant.push(cell_id.page);
            return;
        }
        page.release(cell_id.cell);
        let (is_empty, was_full) = (page.used == 0, !std::mem::replace(&mut page.has_free_cell, true));
        let open_pages = &mut self.open_pages[size_class(page.length)];
        let next = open_pages.last().copied();
        if was_full {
            open_pages.push(cell_id.page);
        }
        // Keep one empty page per size class. Otherwise, repeatedly creating and deleting a znode would allocate a page
        // each time.
        let unused = if was_full { next } else { Some(cell_id.page).filter(|page| is_empty && Some(*page) != next) };
        if let Some(page) = unused.and_then(|index| self.pages.get_mut(index as usize)).filter(|page| page.used == 0) {
            page.clear();
        }
    }

    /// Returns whether a body of `bytes` bytes would get a cell of the same size as `cell_id`, so that the cell can be
    /// reused.
    pub(super) fn fits(&self, cell_id: ZnodeNameAndDataLocation, bytes: usize) -> bool {
        self.pages.get(cell_id.page as usize).is_some_and(|page| page.length == cell_size(bytes))
    }

    /// Returns the contents of a cell, which may be longer than the size requested.
    pub(super) fn get(&self, cell_id: ZnodeNameAndDataLocation) -> &[u8] {
        let Some(page) = self.pages.get(cell_id.page as usize) else { return &[] };
        let start = usize::from(cell_id.cell) * page.length;
        page.bytes.get(start..start + page.length).unwrap_or_default()
    }

    /// Returns the contents of a cell for writing. See [`ZnodeNameAndDataAllocator::get`].
    pub(super) fn get_mut(&mut self, cell_id: ZnodeNameAndDataLocation) -> &mut [u8] {
        let Some(page) = self.pages.get_mut(cell_id.page as usize) else { return &mut [] };
        let start = usize::from(cell_id.cell) * page.length;
        page.bytes.get_mut(start..start + page.length).unwrap_or_default()
    }

    /// Allocates a page for a single large body.
    fn allocate_large(&mut self, length: usize) -> u32 {
        let page = ZnodeNameAndDataPage { bytes: vec![0; length].into(), used: 1, ..ZnodeNameAndDataPage::new(length) };
        if let Some(index) = self.vacant.pop() {
            self.pages[index as usize] = page;
            return index;
        }
        self.pages.push(page);
        (self.pages.len() - 1) as u32
    }
}

impl ZnodeNameAndDataPage {
    fn new(length: usize) -> Self {
        ZnodeNameAndDataPage {
            bytes: Box::default(),
            length,
            used: 0,
            first_unused: 0,
            free_head: NO_CELL,
            has_free_cell: true,
        }
    }

    fn allocate(&mut self) -> u8 {
        if self.bytes.is_empty() {
            self.bytes = vec![0; self.length * CELLS_PER_PAGE].into();
        }
        self.used += 1;
        if self.free_head == NO_CELL {
            self.first_unused += 1;
            return (self.first_unused - 1) as u8;
        }
        let cell = self.free_head as u8;
        let next = self.bytes[usize::from(cell) * self.length];
        // The last cell in the free list points to itself.
        self.free_head = if next == cell { NO_CELL } else { next.into() };
        cell
    }

    fn release(&mut self, cell: u8) {
        self.used -= 1;
        let next = if self.free_head == NO_CELL { cell } else { self.free_head as u8 };
        self.bytes[usize::from(cell) * self.length] = next;
        self.free_head = cell.into();
    }

    fn clear(&mut self) {
        *self = ZnodeNameAndDataPage::new(self.length);
    }
}

/// Returns the cell size for a body of `bytes` bytes. A large body gets a cell of its exact size.
fn cell_size(bytes: usize) -> usize {
    if bytes > MAX_SHARED_BYTES { bytes } else { bytes.max(1).next_multiple_of(step(bytes)) }
}

/// Returns the distance between size classes near `bytes`, in bytes.
fn step(bytes: usize) -> usize {
    (bytes.next_power_of_two() / (2 * CLASSES_PER_DOUBLING)).max(MIN_CELL_BYTES)
}

/// Returns the index of the size class for the cell size `length`. Smaller sizes have lower indexes.
fn size_class(length: usize) -> usize {
    let step = step(length);
    let doublings = (step / MIN_CELL_BYTES).trailing_zeros() as usize;
    length / step + doublings * CLASSES_PER_DOUBLING
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Returns the total memory held by all pages, in bytes.
    fn allocated_bytes(bodies: &ZnodeNameAndDataAllocator) -> usize {
        bodies.pages.iter().map(|page| page.bytes.len()).sum()
    }

    #[test]
    fn cells_waste_little_space_and_size_classes_are_distinct() {
        let mut classes = BTreeMap::new();
        for bytes in 1..=MAX_SHARED_BYTES {
            let length = cell_size(bytes);
            assert!(
                length >= bytes && (length - bytes < MIN_CELL_BYTES || (length - bytes) * CLASSES_PER_DOUBLING < bytes),
                "{bytes}: {length}"
            );
            assert_eq!(*classes.entry(size_class(length)).or_insert(length), length, "{bytes}");
        }
        assert!(classes.len() < 100 && classes.keys().max() < Some(&100), "{classes:?}");
    }

    /// Allocates and frees bodies of random sizes. No body may be overwritten, and at most one page per size class may
    /// remain at the end.
    #[test]
    fn bodies_are_not_overwritten_and_memory_is_released() {
        let (mut bodies, mut kept, mut random) = (ZnodeNameAndDataAllocator::default(), BTreeMap::new(), 7_u64);
        for round in 0..200_000_u64 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (key, length) =
                ((random >> 40) % 5000, (random >> 20) as usize % 300 * (1 + usize::from(random >> 60 == 0) * 40));
            if let Some((cell_id, mark, length)) = kept.remove(&key) {
                assert_eq!(bodies.get(cell_id)[..length], vec![mark; length]);
                bodies.free(cell_id);
            } else {
                let (cell_id, mark) = (bodies.allocate(length), round as u8);
                bodies.get_mut(cell_id)[..length].fill(mark);
                kept.insert(key, (cell_id, mark, length));
            }
        }
        assert!(kept.len() > 1000);
        for (cell_id, mark, length) in kept.into_values() {
            assert_eq!(bodies.get(cell_id)[..length], vec![mark; length]);
            bodies.free(cell_id);
        }
        let kept_for_each =
            bodies.open_pages.iter().filter_map(|pages| pages.last()).map(|page| &bodies.pages[*page as usize]);
        assert!(allocated_bytes(&bodies) <= kept_for_each.map(|page| page.length * CELLS_PER_PAGE).sum());
    }
}
