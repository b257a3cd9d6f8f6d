// The functions of the CUDA runtime and of cuDNN that ONNX Runtime needs a result from. The test generates all others,
// which only report success. Device memory is ordinary memory, and no kernel runs.
//
// Each copy and each cuDNN plan appends a line to the file that STUB_CUDA_LOG names.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HOST_TO_DEVICE = 1, DEVICE_TO_HOST = 2 };  // cudaMemcpyKind
enum { INSUFFICIENT_DRIVER = 35 };                // cudaError_t
enum { EXECUTION_PLAN_DESCRIPTOR = 5 };           // cudnnBackendDescriptorType_t
enum { ENGINEHEUR_RESULTS = 202 };                // cudnnBackendAttributeName_t
enum { TYPE_INT64 = 3, TYPE_INT32 = 23 };         // cudnnBackendAttributeType_t

static void record(const char *event, size_t amount) {
    FILE *log = fopen(getenv("STUB_CUDA_LOG"), "a");
    fprintf(log, "%s %zu\n", event, amount);
    fclose(log);
}

static int allocate(void **pointer, size_t size) { return posix_memalign(pointer, 256, size); }

int cudaMalloc(void **pointer, size_t size) { return allocate(pointer, size); }
int cudaMallocHost(void **pointer, size_t size) { return allocate(pointer, size); }
int cudaFree(void *pointer) { free(pointer); return 0; }
int cudaFreeHost(void *pointer) { free(pointer); return 0; }

// Everything that the device returns is the float 1.
int cudaMemcpy(void *target, const void *source, size_t size, int kind) {
    if (kind == HOST_TO_DEVICE) record("upload", size);
    if (kind == DEVICE_TO_HOST) {
        record("download", size);
        for (size_t i = 0; i < size / sizeof(float); i++) ((float *)target)[i] = 1;
    }
    return 0;
}

int cudaMemcpyAsync(void *target, const void *source, size_t size, int kind, void *stream) {
    return cudaMemcpy(target, source, size, kind);
}

const char *cudaGetErrorString(int error) { return "CUDA driver version is insufficient for CUDA runtime version"; }

int cudaGetDeviceCount(int *count) {
    *count = 1;
    return getenv("STUB_CUDA_NO_DRIVER") ? INSUFFICIENT_DRIVER : 0;
}

int cudaGetDevice(int *device) { *device = 0; return 0; }
int cudaRuntimeGetVersion(int *version) { *version = 12090; return 0; }
int cudaDriverGetVersion(int *version) { *version = 12090; return 0; }
int cudaMemGetInfo(size_t *available, size_t *total) { *available = *total = (size_t)24 << 30; return 0; }
int cudaDeviceGetAttribute(int *value, int attribute, int device) { *value = 1024; return 0; }
int cudaStreamCreateWithFlags(void **stream, unsigned flags) { *stream = malloc(1); return 0; }

int cudaOccupancyMaxActiveBlocksPerMultiprocessorWithFlags(int *blocks) { *blocks = 1; return 0; }

// Describes a GPU of the Ada generation. The offsets are those of `cudaDeviceProp` in CUDA 12.
int cudaGetDeviceProperties_v2(char *properties, int device) {
    memset(properties, 0, 1032);
    *(size_t *)(properties + 296) = 48 << 10;                        // sharedMemPerBlock
    *(int *)(properties + 308) = 32;                                 // warpSize
    *(int *)(properties + 320) = 1024;                               // maxThreadsPerBlock
    memcpy(properties + 324, (int[]){1024, 1024, 64}, 12);           // maxThreadsDim
    memcpy(properties + 336, (int[]){INT32_MAX, 65535, 65535}, 12);  // maxGridSize
    memcpy(properties + 360, (int[]){8, 9}, 8);                      // major, minor
    *(int *)(properties + 388) = 58;                                 // multiProcessorCount
    *(int *)(properties + 624) = 1536;                               // maxThreadsPerMultiProcessor
    *(size_t *)(properties + 640) = 100 << 10;                       // sharedMemPerMultiprocessor
    *(size_t *)(properties + 696) = 99 << 10;                        // sharedMemPerBlockOptin
    return 0;
}

size_t cudnnGetVersion(void) { return 92800; }
const char *cudnnGetErrorString(int status) { return "no error"; }
int cudnnCreate(void **handle) { *handle = malloc(1); return 0; }
int cudnnBackendDestroyDescriptor(void *descriptor) { free(descriptor); return 0; }

int cudnnBackendCreateDescriptor(int type, void **descriptor) {
    if (type == EXECUTION_PLAN_DESCRIPTOR) record("plan", 1);
    *descriptor = malloc(1);
    return 0;
}

// The heuristics offer one engine. All other lists are empty, and all numbers are 0.
int cudnnBackendGetAttribute(void *descriptor, int name, int type, int64_t capacity, int64_t *count, void *values) {
    if (count) *count = name == ENGINEHEUR_RESULTS;
    if (type == TYPE_INT64 && values) memset(values, 0, capacity * sizeof(int64_t));
    if (type == TYPE_INT32 && values) memset(values, 0, capacity * sizeof(int32_t));
    return 0;
}
