/* Compiled into user-mode Linux (arch/um/kernel/trap.c), to halve the time in which a program starts.
 *
 * A page fault goes back and forth between two processes of the host three times, and maps one page. Here it maps
 * the neighbours too: those that the guest has already, and fresh memory beside fresh memory that is written. */
#include <linux/mm.h>
#include <asm/tlbflush.h>

#define WINDOW (16 * PAGE_SIZE) /* aligned, so it lies within one page table */

static void map_around(struct vm_area_struct *vma, unsigned long address, int is_write)
{
    unsigned long window = address & ~(WINDOW - 1), page;
    unsigned long start = max(window, vma->vm_start), end = min(window + WINDOW, vma->vm_end);

    if (is_write && vma_is_anonymous(vma))
        for (page = start; page < end; page += PAGE_SIZE)
            /* Without FAULT_FLAG_ALLOW_RETRY the caller's lock is kept. */
            if (pte_none(*pte_offset_kernel(pmd_off(vma->vm_mm, page), page)))
                handle_mm_fault(vma, page, FAULT_FLAG_WRITE, NULL);
    flush_tlb_range(vma, start, end);
}
